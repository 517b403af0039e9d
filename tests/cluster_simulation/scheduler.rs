//! A single-threaded executor with virtual time, and the random numbers of a run. A task stands for
//! a thread or a message, and belongs to a process that can be paused or killed.

use std::cell::RefCell;
use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// In ticks. A request takes a few.
pub type Time = usize;
pub type Process = usize;
type TaskId = usize;
type Task = Pin<Box<dyn Future<Output = ()>>>;

/// The process of the clients and the operator, which is never paused.
pub const OUTSIDE: Process = 0;
const NEVER: Time = Time::MAX;

#[derive(Default)]
struct Scheduler {
    now: Time,
    random: u64,
    /// The tasks to poll, by time. A task may be polled early, so each wait checks its condition.
    due: Vec<Vec<TaskId>>,
    tasks: Vec<(Process, Option<Task>)>,
    /// By process.
    resumes_at: Vec<Time>,
    current: TaskId,
    is_stopped: bool,
}

thread_local!(static SCHEDULER: RefCell<Scheduler> = RefCell::default());

/// Runs `main` and the tasks that it starts, until one of them calls [`stop`].
pub fn run(seed: u64, main: impl Future<Output = ()> + 'static) {
    SCHEDULER.set(Scheduler { random: seed, resumes_at: vec![0], ..Scheduler::default() });
    spawn(OUTSIDE, 0, main);
    while let Some(due) = SCHEDULER.with_borrow_mut(Scheduler::take_due) {
        for id in due {
            let Some(mut task) = SCHEDULER.with_borrow_mut(|it| it.enter(id)) else { continue };
            if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                SCHEDULER.with_borrow_mut(|it| it.tasks[id].1 = Some(task));
            }
        }
    }
    drop(SCHEDULER.take());
}

impl Scheduler {
    fn take_due(&mut self) -> Option<Vec<TaskId>> {
        while self.due[self.now].is_empty() {
            self.now += 1;
        }
        (!self.is_stopped).then(|| mem::take(&mut self.due[self.now]))
    }

    fn enter(&mut self, id: TaskId) -> Option<Task> {
        self.current = id;
        match self.resumes_at[self.tasks[id].0] {
            NEVER => {}
            time if time > self.now => self.wake(id, time),
            _ => return self.tasks[id].1.take(),
        }
        None
    }

    fn wake(&mut self, id: TaskId, time: Time) {
        if self.due.len() <= time {
            self.due.resize_with(time + 1, Vec::new);
        }
        self.due[time].push(id);
    }
}

pub fn stop() {
    SCHEDULER.with_borrow_mut(|it| it.is_stopped = true);
}

pub fn now() -> Time {
    SCHEDULER.with_borrow(|it| it.now)
}

pub fn spawn(process: Process, delay: Time, task: impl Future<Output = ()> + 'static) {
    SCHEDULER.with_borrow_mut(|it| {
        it.tasks.push((process, Some(Box::pin(task))));
        it.wake(it.tasks.len() - 1, it.now + delay);
    });
}

pub fn new_process() -> Process {
    SCHEDULER.with_borrow_mut(|it| {
        it.resumes_at.push(0);
        it.resumes_at.len() - 1
    })
}

pub fn pause(process: Process, duration: Time) {
    SCHEDULER.with_borrow_mut(|it| {
        it.resumes_at[process] = it.resumes_at[process].max(it.now.saturating_add(duration));
    });
}

pub fn kill(process: Process) {
    pause(process, NEVER);
}

pub fn is_alive(process: Process) -> bool {
    SCHEDULER.with_borrow(|it| it.resumes_at[process] != NEVER)
}

/// The running task and its process.
pub fn current() -> (TaskId, Process) {
    SCHEDULER.with_borrow(|it| (it.current, it.tasks[it.current].0))
}

pub fn wake(task: TaskId, delay: Time) {
    SCHEDULER.with_borrow_mut(|it| it.wake(task, it.now + delay));
}

/// Yields until the task is woken.
pub fn park() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(
        move |_| if mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending },
    )
}

pub async fn sleep(duration: Time) {
    let end = now() + duration;
    wake(current().0, duration);
    park().await;
    while now() < end {
        park().await;
    }
}

/// A condition variable.
#[derive(Default)]
pub struct Signal(RefCell<Vec<TaskId>>);

impl Signal {
    pub async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            self.0.borrow_mut().push(current().0);
            park().await;
        }
    }

    pub fn notify(&self) {
        self.0.take().into_iter().for_each(|task| wake(task, 0));
    }
}

/// SplitMix64.
pub fn below(limit: usize) -> usize {
    let mut bits = SCHEDULER.with_borrow_mut(|it| {
        it.random = it.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        it.random
    });
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    ((bits ^ (bits >> 31)) % limit as u64) as usize
}

pub fn pick<T: Clone>(choices: &[T]) -> Option<T> {
    choices.get(below(choices.len().max(1))).cloned()
}

pub fn one_of<T: Copy, const N: usize>(choices: [T; N]) -> T {
    choices[below(N)]
}
