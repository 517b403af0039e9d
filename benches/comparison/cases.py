"""What is measured, and what it should come to.

A bar is a ratio against the other broker in the same run, unless it says otherwise.
"""

from dataclasses import dataclass

RUNNING = "running"  # on a broker that serves all such cases, and was warmed up if it is a JVM
FRESH = "fresh"      # on a broker of its own, just started on an empty directory
STARTS = "starts"    # the load starts and stops the broker itself


@dataclass(frozen=True)
class Bar:
    """A figure of a case; `most` or `least` is what it must be, None if it is only shown."""
    figure: str
    title: str
    most: float = None
    least: float = None
    absolute: bool = False  # of the figure itself


@dataclass(frozen=True)
class Case:
    name: str
    title: str
    load: tuple
    bars: tuple
    share: float = 1  # of the seconds asked for
    durability: tuple = ("os",)
    broker: str = RUNNING
    short: tuple = ()  # more arguments for a short run


BOTH = ("os", "fsync")
CPU = Bar("broker_us_per_record", "CPU, µs/record", most=1 / 3)
RATE = Bar("records_per_s", "throughput, records/s", least=1.5)


# Segments as on a network. Those of the loopback, 64 KiB, fill the receive buffer that brokers ask for by default with one or two
# of them; a broker that is late to read, which is Kafka more often, then waits for timers of TCP.
ETHERNET = ("--segment-bytes", 1448)


def raw(name, title, *load, cpu=CPU, durability=("os",), segments=ETHERNET):
    bare = Bar("bare_us_per_record", "bare server CPU, µs/record")
    return Case(name, title, ("raw", "--beside-bare", *load, *segments), (cpu, bare, RATE), share=0.5, durability=durability)


def matrix():
    """Sizes, partitions, connections."""
    for size, title in ((100, "100 B"), (1024, "1 KiB")):
        for partitions in (1, 6, 64):
            for connections in (1, 8):
                name = f"raw-{size}B-p{partitions}-c{connections}"
                what = f"{title}, 64 KiB batches, {partitions} partitions, {connections} connections"
                durability = BOTH if (partitions, connections) == (6, 8) else ("os",)
                yield raw(name, what.replace("1 partitions", "1 partition").replace("1 connections", "1 connection"),
                          "--size", size, "--partitions", partitions, "--connections", connections, durability=durability)


def others():
    for size, title in ((100, "100 B"), (1024, "1 KiB")):
        for codec in ("lz4", "zstd"):
            yield raw(f"raw-{size}B-{codec}", f"{title}, {codec}, 64 KiB batches uncompressed, 6 partitions, 4 connections",
                      "--size", size, "--codec", codec)
    for name, title, segments in (("", "", ETHERNET), ("-loopback", ", loopback MSS", ())):
        yield raw(f"raw-16-partitions{name}", f"100 B, 4 KiB batches, 16 of 64 partitions per request, 4 connections{title}",
                  "--batch-bytes", 4096, "--partitions", 64, "--per-request", 16, segments=segments,
                  cpu=Bar("broker_us_per_record", "CPU, µs/record", most=1 / 20))
    yield raw("raw-one-record", "100 B, one record per request, 8 connections",
              "--batch-bytes", 1, "--connections", 8, durability=BOTH,
              cpu=Bar("broker_us_per_record", "CPU, µs/request", most=1 / 6))
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        yield Case(f"client-{codec}", f"librdkafka, idempotent, 100 B, 6 partitions, codec {codec}", ("client", "--codec", codec),
                   (Bar("broker_us_per_record", "CPU, µs/record"), Bar("records_per_s", "throughput, records/s")), share=0.7)


def at_a_rate():
    half = Bar("p50_ms", "latency p50, ms", most=1 / 2), Bar("p99_ms", "latency p99, ms", most=1 / 2)
    yield Case("single", "100 B, one record in flight", ("single",), half)
    yield Case("single-fsync", "100 B, one record in flight", ("single", "--beyond-sync"),
               (Bar("p50_ms", "latency p50, ms"), Bar("p99_ms", "latency p99, ms"), Bar("sync_p50_ms", "fdatasync alone p50, ms"),
                Bar("beyond_sync_ms", "latency p50 minus fdatasync, ms", most=0.060, absolute=True)), durability=("fsync",))
    for rate, size, title in ((20_000, 100, "100 B at 20,000 records/s"), (100_000, 100, "100 B at 100,000 records/s"), (50_000, 1024, "1 KiB at 50,000 records/s")):
        bars = [Bar("ack_p50_ms", "ack p50, ms"), Bar("ack_p99_ms", "ack p99, ms", most=1 / 3),
                Bar("ack_p99.9_ms", "ack p99.9, ms", most=1 / 2), Bar("end_to_end_p99_ms", "end-to-end p99, ms", most=1 / 3),
                Bar("broker_us_per_record", "CPU, µs/record", most=1 / 4 if size == 100 else None)]
        load = ("rate", "--rate", rate, "--size", size)
        yield Case(f"rate-{rate // 1000}k-{size}B", title, load, tuple(bars))
        bars = (Bar("ack_p50_ms", "ack p50, ms"), Bar("ack_p99_ms", "ack p99, ms", most=None if rate == 100_000 else 5, absolute=True),
                Bar("end_to_end_p99_ms", "end-to-end p99, ms"), Bar("broker_us_per_record", "CPU, µs/record"))
        yield Case(f"rate-{rate // 1000}k-{size}B-fsync", title, load, bars, durability=("fsync",))


def reading():
    bars = []
    for readers in (1, 4):
        bars += [Bar(f"readers{readers}_broker_s_per_gb", f"CPU, s/GB, readers: {readers}", most=1),
                 Bar(f"readers{readers}_gb_per_s", f"throughput, GB/s, readers: {readers}", least=1)]
    for name, title, segments in (("", "", ()), ("-ethernet", ", Ethernet MSS", ETHERNET)):
        yield Case(f"catch-up{name}", f"catch-up read of 1 GiB of 1 KiB records{title}", ("catch-up", *segments), tuple(bars),
                   short=("--mib", 32))
    for readers in (1, 4, 16):
        title = f"1 KiB at 48,000 records/s, tail readers: {readers}"
        yield Case(f"tail-{readers}", title, ("tail", "--readers", readers),
                   (Bar("broker_cores", "CPU, cores", most=1 / 2 if readers == 4 else None),))


def at_scale():
    yield Case("idle", "5,000 idle connections", ("idle",),
               (Bar("open_broker_us_each", "CPU to accept one, µs", most=1 / 4),
                Bar("beside_p99_ms", "latency p99 of another producer, ms", most=1 / 2),
                Bar("idle_broker_ms_per_s", "idle CPU, ms/s")), share=0.7, short=("--connections", 100))
    yield Case("idle-memory", "5,000 idle connections, new broker", ("idle",),
               (Bar("memory_mib", "memory, MiB", most=1 / 5), Bar("memory_kib_each", "memory per connection, KiB")),
               share=0.2, broker=FRESH, short=("--connections", 100))
    yield Case("partitions", "10,000 partitions", ("partitions",),
               (Bar("create_s", "creation, s", most=1 / 20), Bar("memory_mib", "memory with a record in each, MiB", most=1 / 12),
                Bar("clean_served_s", "ready after a clean shutdown, s", most=1 / 20),
                Bar("killed_served_s", "ready after kill -9, s", most=1 / 20),
                Bar("first_records_s", "first write to each, sequentially, s"),
                Bar("clean_each_asked_s", "all end offsets after a clean shutdown, s"),
                Bar("killed_each_asked_s", "all end offsets after kill -9, s")),
               broker=STARTS, short=("--partitions", 100))
    yield Case("groups", "new consumer group, new broker", ("first-records",),
               (Bar("first_group_ms", "first record, first group, ms", most=10, absolute=True),
                Bar("later_group_ms", "first record, later groups, ms", most=5, absolute=True)), broker=FRESH)
    yield Case("start", "startup on an empty directory", ("start",),
               (Bar("answer_ms", "first successful response, ms", most=10, absolute=True),
                Bar("format_ms", "formatting beforehand, ms"), Bar("first_record_ms", "first record, ms"),
                Bar("memory_mib", "memory when idle, MiB", most=15, absolute=True),
                Bar("idle_broker_ms_per_s", "idle CPU, ms/s"), Bar("answer_again_ms", "restart, ms")), broker=STARTS)


CASES = (*matrix(), *others(), *at_a_rate(), *reading(), *at_scale())
