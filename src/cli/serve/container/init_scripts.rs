//! Runs the user's scripts before the settings are read, as the images of Bitnami and wurstmeister
//! do.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use highwater_cli_base::{CommandError, failed, usage};
use highwater_env::{FileSystem, write_atomically};
use highwater_types::Timestamp;

use super::access_settings::{AccessSettings, commands, names_brokers_file};
use super::bash::{Bash, Report};
use super::links::Links;
use super::marker::{Fingerprint, MARKER, Marker, Run};
use super::paths::{SCRIPTS_DIR, below, config_files, entries, mounted_files, read};
use super::variables::Variables;

/// Is created before `setup.sh` runs the scripts, and removed by the start that follows.
const SET_UP: &str = "/tmp/.highwater-set-up";

/// The variable with commands for wurstmeister's image.
const CUSTOM: &str = "CUSTOM_INIT_SCRIPT";

/// How scripts name the directories to which Kafka's images copy mounted files.
const COPY_DIRECTORIES: [&str; 3] = ["KAFKA_CONF_DIR", "/opt/bitnami/kafka", "/opt/kafka/config"];

/// The files with settings or secrets, and their contents.
type Contents = BTreeMap<PathBuf, Vec<u8>>;

pub(super) struct InitScripts<'a> {
    files: &'a dyn FileSystem,
    root: &'a Path,
    variables: &'a Variables,
    /// The configuration file on the command line.
    given_config: Option<&'a Path>,
    /// The `*.sh` in [`SCRIPTS_DIR`], in order of their names.
    scripts: Vec<Script>,
    custom: Option<Script>,
    links: Links<'a>,
}

struct Script {
    path: PathBuf,
    name: String,
    text: String,
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) warnings: Vec<String>,
    /// The commands that the scripts have or ran, each with the file to blame.
    pub(super) texts: Vec<(PathBuf, String)>,
    /// The users that [`CUSTOM`] has created in ZooKeeper, as in `highwater.scram.users`.
    pub(super) scram_users: String,
}

impl<'a> InitScripts<'a> {
    pub(super) fn find(
        files: &'a dyn FileSystem,
        root: &'a Path,
        variables: &'a Variables,
        given_config: Option<&'a Path>,
    ) -> Result<Self, CommandError> {
        let directory = below(root, SCRIPTS_DIR);
        let entries = match files.list(&directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(|error| {
                failed(format!("failed to list {}: {error}", directory.display()))
            })?,
        };
        let mut scripts = Vec::new();
        for entry in entries.into_iter().filter(|entry| entry.name.ends_with(".sh")) {
            let path = directory.join(&entry.name);
            let content = read(files, &path).unwrap_or_default();
            let text = String::from_utf8_lossy(&content).into_owned();
            scripts.push(Script { path, name: entry.name, text });
        }
        scripts.sort_by(|one, other| one.name.cmp(&other.name));
        let custom = variables.get(CUSTOM).map(|text| Script {
            path: CUSTOM.into(),
            name: CUSTOM.into(),
            text: text.into(),
        });
        let links = Links::find(files, root, variables);
        Ok(Self { files, root, variables, given_config, scripts, custom, links })
    }

    /// Runs what is due before the broker starts.
    pub(super) fn run_all(&self) -> Result<Outcome, CommandError> {
        let set_up = self.take_set_up().filter(|_| self.marker().is_some());
        let mut outcome = Outcome::default();
        if set_up.is_none() {
            outcome.warnings.extend(self.run_once(|| ())?);
        }
        let mut marker = self.marker();
        for script in &self.scripts {
            let run = marker.as_ref().and_then(|marker| marker.runs.get(&script.name));
            self.add(&mut outcome, script, run.map(|run| run.report.clone()).unwrap_or_default());
        }
        marker.take_if(|marker| set_up.is_none() && !marker.has_intact_changes(self.files));
        if let Some(custom) = &self.custom {
            self.check(custom)?;
            let run = |bash: Bash| bash.run_commands(&custom.path, &custom.text);
            let (report, users) = self.observe(run, &mut Vec::new())?;
            self.add(&mut outcome, custom, report);
            outcome.scram_users = users;
        }
        if let Some(marker) = marker {
            self.accept_edits(marker, set_up)?;
        }
        Ok(outcome)
    }

    /// Runs the scripts ahead of the start. Returns a warning.
    pub(super) fn set_up(&self) -> Result<Option<String>, CommandError> {
        let note = below(self.root, SET_UP);
        // Without the note, the start runs them again if their settings have changed.
        let result = self.run_once(|| drop(write_atomically(self.files, &note, &[])));
        result.inspect_err(|_| drop(self.files.remove_if_there(&note)))
    }

    /// Returns when [`Self::set_up`] began to run the scripts, if it has since the last start.
    fn take_set_up(&self) -> Option<Timestamp> {
        let note = below(self.root, SET_UP);
        let began = self.modified(&note)?;
        self.files.remove_file(&note).ok().map(|()| began)
    }

    /// Records the files as [`CUSTOM`] or the command has left them, so that their edits do not
    /// run the scripts again. `setup.sh` could not know the file on the command line, which counts
    /// as changed by the scripts if it may have been.
    fn accept_edits(
        &self,
        mut marker: Marker,
        set_up: Option<Timestamp>,
    ) -> Result<(), CommandError> {
        let may_have_changed = |path: &&Path| {
            set_up.is_some_and(|began| path.is_file() && self.modified(path) >= Some(began))
        };
        let given = self.given_config.filter(may_have_changed);
        if given.is_none() && marker.has_intact_changes(self.files) {
            return Ok(());
        }
        let paths = marker.changed.keys().cloned().chain(given.map(Path::to_owned)).collect();
        marker.set_changed(self.files, paths);
        marker.write(self.files, self.root)
    }

    /// Runs the scripts, unless each has run as it is now and the settings that they wrote are
    /// still there. A failure stops the start. Returns a warning if that is unknown.
    fn run_once(&self, before: impl FnOnce()) -> Result<Option<String>, CommandError> {
        let marker = self.marker();
        if marker.as_ref().is_some_and(|marker| self.is_current(marker)) {
            return Ok(None);
        }
        if self.scripts.is_empty() {
            return Ok(marker.map(|_| {
                format!(
                    "settings that init scripts wrote are gone, and {SCRIPTS_DIR} has no scripts; \
                     mount them, or remove {MARKER}"
                )
            }));
        }
        if Marker::is_of_another_image(self.files, self.root) {
            return Ok(Some(format!(
                "the scripts in {SCRIPTS_DIR} have run in another image, so what they change \
                 outside a volume is missing; remove {MARKER} to run them again"
            )));
        }
        self.scripts.iter().try_for_each(|script| self.check(script))?;
        before();
        // A script that finds its change from an earlier run may leave the file alone.
        let mut changed =
            Vec::from_iter(marker.into_iter().flat_map(|old| old.changed.into_keys()));
        let mut marker = Marker::default();
        for Script { path, name, text } in &self.scripts {
            let report = self.observe(|bash| bash.run_file(path, text), &mut changed)?;
            let script = Fingerprint::of(text.as_bytes());
            marker.runs.insert(name.clone(), Run { script, report });
        }
        marker.set_changed(self.files, changed);
        marker.write(self.files, self.root).map(|()| None)
    }

    /// Refuses a script with a command that cannot work here, because bash might go on after it.
    fn check(&self, Script { path, text, .. }: &Script) -> Result<(), CommandError> {
        let names = |part: &str| commands(text).any(|line| line.contains(part));
        let is_named =
            |copy: &PathBuf| COPY_DIRECTORIES.into_iter().any(names) && names_file(text, copy);
        let cause = if let Some(copy) = self.links.missing().find(is_named) {
            format!(
                "names {copy:?}, to which the mounted file could not be copied; in a read-only \
                 container, mount a tmpfs at the directory `config` of that path"
            )
        } else if names("kafka-acls") && names("--add") && !commands(text).any(starts_a_job) {
            "adds ACLs before the broker listens; do that in the background, with \
             --bootstrap-server"
                .to_owned()
        } else {
            return Ok(());
        };
        Err(usage(format!("{} {cause}", path.display())))
    }

    fn is_current(&self, marker: &Marker) -> bool {
        let has_run = |script: &Script| {
            let run = marker.runs.get(&script.name);
            run.is_some_and(|run| run.script == Fingerprint::of(script.text.as_bytes()))
        };
        self.scripts.iter().all(has_run) && marker.has_intact_changes(self.files)
    }

    /// Adds the files that `run` changes to `changed`. Its access settings are recorded even if it
    /// fails, because its next run may find them there and write nothing.
    fn observe<T>(
        &self,
        run: impl FnOnce(Bash) -> Result<T, CommandError>,
        changed: &mut Vec<PathBuf>,
    ) -> Result<T, CommandError> {
        let before = self.contents();
        let times = BTreeMap::from_iter(before.keys().map(|path| (path, self.modified(path))));
        let result = self.links.with_copies(|| run(Bash { files: self.files, root: self.root }));
        for (path, content) in self.contents() {
            let earlier = before.get(&path).map_or(&[][..], Vec::as_slice);
            // A script may write what a failed start has left there already.
            if earlier != content || times.get(&path) != Some(&self.modified(&path)) {
                let is_for_broker =
                    self.given_config == Some(&path) || names_brokers_file(&path.to_string_lossy());
                let settings = AccessSettings::new(self.files, self.root);
                settings.record_edit(earlier, &content, is_for_broker)?;
                changed.push(path);
            }
        }
        result
    }

    /// Adds what is known of `script`, with warnings about what it does in vain.
    fn add(&self, outcome: &mut Outcome, script: &Script, report: Report) {
        let Script { path, text, .. } = script;
        if !report.exported.is_empty() {
            outcome.warnings.push(format!(
                "what {} exports does not reach the broker; set {} on the container",
                path.display(),
                report.exported.join(", ").escape_debug()
            ));
        }
        let mut words = commands(text).flat_map(|line| line.split([' ', '\t', ';', '&', '(', '/']));
        if words.any(|word| word == "sed") && names_brokers_file(text) {
            outcome.warnings.push(format!(
                "{} uses sed, which finds only mounted or appended settings, because the image \
                 writes none into server.properties",
                path.display()
            ));
        }
        outcome.texts.extend([(path.clone(), text.clone()), (path.clone(), report.commands)]);
        for (input, content) in self.inputs(script) {
            outcome.texts.push((input, format!("{text}\n{}", String::from_utf8_lossy(&content))));
        }
    }

    /// The files in [`SCRIPTS_DIR`] and its subdirectories from which `script` may take settings.
    fn inputs(&self, script: &Script) -> Contents {
        let mut paths = entries(self.files, &below(self.root, SCRIPTS_DIR));
        paths.extend(Vec::from_iter(paths.iter().flat_map(|path| entries(self.files, path))));
        paths.retain(|path| path.is_file() && names_file(&script.text, path));
        paths.retain(|path| self.scripts.iter().all(|other| other.path != *path));
        self.contents_of(paths)
    }

    fn contents(&self) -> Contents {
        let mut paths = mounted_files(self.files, self.root, self.variables);
        paths.retain(|path| !path.starts_with(below(self.root, SCRIPTS_DIR)));
        paths.extend(config_files(self.files, self.root, self.variables));
        let scripts = self.scripts.iter().chain(&self.custom);
        let named = scripts.flat_map(|script| properties_files_in(&script.text));
        let named = named.chain(self.given_config.map(Path::to_owned));
        // A pipe can be read only once.
        paths.extend(named.filter(|path| path.is_file()));
        self.contents_of(paths)
    }

    fn contents_of(&self, paths: Vec<PathBuf>) -> Contents {
        let with_content = |path: PathBuf| read(self.files, &path).map(|content| (path, content));
        paths.into_iter().filter_map(with_content).collect()
    }

    fn marker(&self) -> Option<Marker> {
        Marker::read(self.files, self.root)
    }

    fn modified(&self, path: &Path) -> Option<Timestamp> {
        self.files.stat(path).ok().flatten().map(|stat| stat.modified)
    }
}

/// The `*.properties` that a script names. A command may derive the broker's file from any of them.
fn properties_files_in(script: &str) -> impl Iterator<Item = PathBuf> {
    let words = script.split(|char: char| char.is_whitespace() || "\"'<>=;&|()".contains(char));
    words.filter(|word| word.ends_with(".properties")).map(PathBuf::from)
}

/// Whether a line has an `&` that is part of no other operator.
fn starts_a_job(line: &str) -> bool {
    let others = ["&&", ">&", "<&", "&>", "|&"].into_iter();
    others.fold(line.to_owned(), |rest, operator| rest.replace(operator, " ")).contains('&')
}

/// By its name, or by a pattern for its extension or its directory.
fn names_file(script: &str, path: &Path) -> bool {
    let patterns = [
        path.file_name().map(|name| name.display().to_string()),
        path.extension().map(|extension| format!("*.{}", extension.display())),
        path.parent().and_then(Path::file_name).map(|name| format!("{}/*", name.display())),
    ];
    commands(script).any(|line| patterns.iter().flatten().any(|pattern| line.contains(pattern)))
}
