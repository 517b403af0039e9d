"""What is measured, and what it should come to.

A bar is a ratio against the other broker in the same run, unless it says otherwise.
"""

from dataclasses import dataclass, replace

RUNNING = "running"  # on a broker that serves all such cases, and was warmed up if it is a JVM
FRESH = "fresh"      # on a broker of its own, just started on an empty directory
STARTS = "starts"    # the load starts and stops the broker itself
OVERLAY = "overlay"  # like FRESH, with the data directory on overlayfs
CORES = "cores"      # the first broker alone, started on one core and then on two
PERF_TOOLS = "kafka-perf-test"  # a load that is run by perf_tools.py instead of benches/load
RDKAFKA_PERFORMANCE = "rdkafka_performance"  # likewise


@dataclass(frozen=True)
class Bar:
    """A figure of a case; `most` or `least` is what it must be, None if it is only shown."""
    figure: str
    title: str
    most: float = None
    least: float = None
    absolute: bool = False  # of the figure itself
    quotient: tuple = ()  # the figure is one measured figure divided by another
    own: bool = False  # applies only to the first broker
    otherwise: "Bar" = None  # the target is also met if this one is
    table: str = "main"  # its table in benches/RESULTS.md; None if it is only printed

    def values(self, rounds):
        if not self.quotient:
            return [figures[self.figure] for figures in rounds if self.figure in figures]
        dividend, divisor = self.quotient
        return [figures[dividend] / figures[divisor] for figures in rounds if figures.get(divisor)]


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
    default_bars: tuple = ()  # replace `bars` in the pairing "defaults"
    rounds: int = 3  # unless --rounds is given
    optional: bool = False  # runs only when it is named, or with --all
    kfake: bool = False  # also runs on kfake

    def bars_of(self, durability):
        return self.default_bars if durability == "defaults" and self.default_bars else self.bars


BOTH = ("os", "fsync")
DEFAULTS_AND_OS = ("defaults", "os")
CPU = Bar("broker_us_per_record", "CPU, µs/record", most=1 / 3)
RATE = Bar("records_per_s", "throughput, records/s", least=1.5)
BARE = (Bar("bare_us_per_record", "bare server CPU, µs/record", own=True, table="bare"),
        Bar("bare_ratio", "CPU ÷ bare server's", most=1.3, absolute=True, own=True, table="bare",
            quotient=("broker_us_per_record", "bare_us_per_record")))
DURABLE_BARE = Bar("bare_records_per_s", "durable bare server, records/s", own=True)
BARE_SHARE = Bar("bare_share", "share of that", absolute=True, own=True, quotient=("records_per_s", "bare_records_per_s"))


# Segments as on a network. Those of the loopback, 64 KiB, fill the receive buffer that brokers ask for by default with one or two
# of them; a broker that is late to read, which is Kafka more often, then waits for timers of TCP.
ETHERNET = ("--segment-bytes", 1448)


def raw(name, title, *load, cpu=CPU, segments=ETHERNET, share=0.5, **more):
    bare = () if "--codec" in load else BARE
    return Case(name, title, ("raw", "--beside-bare", *load, *segments), (cpu, *bare, RATE), share=share, **more)


def raw_on_defaults(name, title, *load, least, cpu=CPU):
    """A burst to partitions that have records, one that includes their first writes, and a minute."""
    bars = (replace(RATE, least=least, otherwise=replace(BARE_SHARE, title="share of the bare server", least=0.85)), DURABLE_BARE, BARE_SHARE)
    yield raw(f"raw-{name}", title, "--beside-durable-bare", *load, cpu=cpu, share=1, durability=DEFAULTS_AND_OS, kfake=True,
              default_bars=(*bars, replace(CPU, most=None, table=None)))
    yield Case(f"cold-{name}", title, ("raw", "--new-partitions", *load), (replace(RATE, least=None, table="cold"),),
               durability=("defaults",), optional=True)
    yield Case(f"minute-{name}", title, ("raw", "--sustained", *load, *ETHERNET), (replace(RATE, least=least, table="minute"),),
               share=20, durability=("defaults",), rounds=1, optional=True)


def on_defaults():
    yield from raw_on_defaults("50-partitions", "100 B, 1 KiB batches, 50 of 1,000 partitions per request, 4 connections",
                               "--batch-bytes", 1024, "--partitions", 1000, "--per-request", 50, least=1.5)
    yield from raw_on_defaults("16-partitions", "100 B, 4 KiB batches, 16 of 64 partitions per request, 4 connections",
                               "--batch-bytes", 4096, "--partitions", 64, "--per-request", 16, least=1.5, cpu=replace(CPU, most=1 / 20))
    yield from raw_on_defaults("1024B-b16K", "1 KiB, 16 KiB batches, 6 partitions, 4 connections",
                               "--size", 1024, "--batch-bytes", 16384, least=1.5)
    yield from raw_on_defaults("100B-b16K", "100 B, 16 KiB batches, 1 partition, 1 connection",
                               "--batch-bytes", 16384, "--partitions", 1, "--connections", 1, least=1.2)
    for size, title, least in ((100, "100 B", 1.2), (1024, "1 KiB", 1)):
        yield from raw_on_defaults(f"{size}B-b64K", f"{title}, 64 KiB batches, 6 partitions, 4 connections", "--size", size, least=least)
    # Long enough for two checkpoints of the journal.
    yield Case("rate-1000-partitions", "100 B at 100,000 records/s, 10 of 1,000 partitions per request",
               ("rate", "--beside-sync", "--rate", 100_000, "--partitions", 1000, "--per-request", 10, "--no-consumer", *ETHERNET),
               (Bar("ack_p50_ms", "ack p50, ms"), Bar("ack_p99_ms", "ack p99, ms"), Bar("sync_p99_ms", "p99 of one write and sync, ms", own=True),
                Bar("syncs", "ack p99 ÷ that", most=2, absolute=True, own=True, quotient=("ack_p99_ms", "sync_p99_ms")), replace(CPU, most=None)),
               share=7, durability=("defaults",))
    yield Case("new-partitions", "10,000 new partitions, new broker", ("new-partitions",),
               (Bar("create_s", "creation, s", most=1 / 20), Bar("first_records_s", "first record in each, s", most=1),
                Bar("memory_mib", "memory afterwards, MiB", most=1 / 12)),
               durability=DEFAULTS_AND_OS, broker=FRESH, short=("--partitions", 100), rounds=1)
    yield from with_tools()


def with_tools():
    producer = (Bar("produce_records_per_s", "producer, records/s", least=1),
                Bar("produce_broker_us_per_record", "CPU for the producer, µs/record", most=1 / 3))
    others = (Bar("produce_p99_ms", "producer latency p99, ms"), Bar("consume_records_per_s", "consumer, records/s"),
              Bar("consume_broker_us_per_record", "CPU for the consumer, µs/record"))
    for name, title, tool, bars in (("perf-test", "Kafka's tools", PERF_TOOLS, producer + others),
                                    ("rdkafka-performance", "`rdkafka_performance`", RDKAFKA_PERFORMANCE, producer)):
        for partitions in (6, 100):
            yield Case(f"{name}-p{partitions}", f"{title}, 5,000,000 records of 100 B, {partitions} partitions",
                       (tool, "--num-records", 5_000_000, "--record-size", 100, "--partitions", partitions),
                       tuple(replace(bar, table="tools") for bar in bars), durability=("defaults",), short=("--num-records", 20_000))


def by_cores():
    bars = (Bar("cores1_records_per_s", "one core, records/s"), Bar("cores2_records_per_s", "two cores, records/s"),
            Bar("growth", "two cores ÷ one", quotient=("cores2_records_per_s", "cores1_records_per_s")),
            Bar("cores2_broker_cores", "of the two, used by the broker"), Bar("cores2_client_cores", "of the two, used by the client"))
    bars = tuple(replace(bar, own=True, table="cores") for bar in bars)
    for name, title, load in (("small", "100 B, 4 KiB batches, 16 of 64 partitions per request",
                               ("--batch-bytes", 4096, "--partitions", 64, "--per-request", 16)),
                              ("zstd", "100 B, zstd, 64 KiB batches uncompressed, 6 partitions", ("--codec", "zstd"))):
        yield Case(f"cores-{name}", f"{title}, 4 connections", ("raw", *load, *ETHERNET), bars, share=0.5,
                   durability=DEFAULTS_AND_OS, broker=CORES)


def matrix():
    """Sizes, partitions, connections."""
    for size, title in ((100, "100 B"), (1024, "1 KiB")):
        for partitions in (1, 6, 64):
            for connections in (1, 8):
                name = f"raw-{size}B-p{partitions}-c{connections}"
                what = f"{title}, 64 KiB batches, {partitions} partitions, {connections} connections"
                durability = BOTH if (partitions, connections) == (6, 8) else ("os",)
                yield raw(name, what.replace("1 partitions", "1 partition").replace("1 connections", "1 connection"),
                          "--size", size, "--partitions", partitions, "--connections", connections, durability=durability,
                          optional=durability != BOTH, kfake=durability == BOTH and size == 1024)


def others():
    for size, title in ((100, "100 B"), (1024, "1 KiB")):
        for codec in ("lz4", "zstd"):
            yield raw(f"raw-{size}B-{codec}", f"{title}, {codec}, 64 KiB batches uncompressed, 6 partitions, 4 connections",
                      "--size", size, "--codec", codec, optional=size == 1024)
    yield raw("raw-16-partitions-loopback", "100 B, 4 KiB batches, 16 of 64 partitions per request, 4 connections, loopback MSS",
              "--batch-bytes", 4096, "--partitions", 64, "--per-request", 16, segments=(), cpu=replace(CPU, most=1 / 20), optional=True)
    yield raw("raw-one-record", "100 B, one record per request, 8 connections",
              "--batch-bytes", 1, "--connections", 8, durability=("defaults", *BOTH),
              cpu=Bar("broker_us_per_record", "CPU, µs/request", most=1 / 6))
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        yield Case(f"client-{codec}", f"librdkafka, idempotent, 100 B, 6 partitions, codec {codec}", ("client", "--codec", codec),
                   (Bar("broker_us_per_record", "CPU, µs/record"), Bar("records_per_s", "throughput, records/s")), share=0.7,
                   optional=codec in ("gzip", "snappy"))


def at_a_rate():
    half = Bar("p50_ms", "latency p50, ms", most=1 / 2), Bar("p99_ms", "latency p99, ms", most=1 / 2)
    yield Case("single", "100 B, one record in flight", ("single",), half, kfake=True)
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
        yield Case(f"rate-{rate // 1000}k-{size}B-fsync", title, load, bars, durability=("fsync",), optional=rate > 20_000)


def reading():
    bars = []
    for readers in (1, 4):
        bars += [Bar(f"readers{readers}_broker_s_per_gb", f"CPU, s/GB, readers: {readers}", most=1),
                 Bar(f"readers{readers}_gb_per_s", f"throughput, GB/s, readers: {readers}", least=1)]
    for name, title, segments in (("", "", ()), ("-ethernet", ", Ethernet MSS", ETHERNET)):
        yield Case(f"catch-up{name}", f"catch-up read of 1 GiB of 1 KiB records{title}", ("catch-up", *segments), tuple(bars),
                   short=("--mib", 32), optional=bool(segments))
    yield Case("overlay-catch-up", "catch-up read of 1 GiB of 1 KiB records, one reader, new broker", ("catch-up", "--readers", 1),
               (Bar("readers1_broker_s_per_gb", "CPU, s/GB", most=1, table="overlay"),
                Bar("readers1_read_per_sent", "bytes read ÷ bytes sent", table="overlay")),
               broker=OVERLAY, short=("--mib", 32), rounds=2)
    for readers in (1, 4, 16):
        title = f"1 KiB at 48,000 records/s, tail readers: {readers}"
        yield Case(f"tail-{readers}", title, ("tail", "--readers", readers),
                   (Bar("broker_cores", "CPU, cores", most=1 / 2 if readers > 1 else None),), optional=readers == 1)


def at_scale():
    yield Case("idle", "5,000 idle connections", ("idle",),
               (Bar("open_broker_us_each", "CPU to accept one, µs", most=1 / 4),
                Bar("beside_p99_ms", "latency p99 of another producer, ms", most=1 / 2),
                Bar("idle_broker_ms_per_s", "idle CPU, ms/s")), share=0.7, short=("--connections", 100))
    yield Case("idle-memory", "5,000 idle connections, new broker", ("idle",),
               (Bar("memory_mib", "memory, MiB", most=1 / 5), Bar("memory_kib_each", "memory per connection, KiB")),
               share=0.2, broker=FRESH, short=("--connections", 100), rounds=1)
    yield Case("partitions", "10,000 partitions", ("partitions",),
               (Bar("clean_served_s", "ready after a clean shutdown, s", most=1 / 20),
                Bar("killed_served_s", "ready after kill -9, s", most=1 / 20),
                Bar("clean_each_asked_s", "all end offsets after a clean shutdown, s"),
                Bar("killed_each_asked_s", "all end offsets after kill -9, s")),
               broker=STARTS, short=("--partitions", 100), rounds=1, optional=True)
    yield Case("groups", "new consumer group, new broker", ("first-records",),
               (Bar("first_group_ms", "first record, first group, ms", most=10, absolute=True),
                Bar("later_group_ms", "first record, later groups, ms", most=5, absolute=True)), broker=FRESH)
    yield Case("start", "startup on an empty directory", ("start",),
               (Bar("answer_ms", "first successful response, ms", most=10, absolute=True),
                Bar("format_ms", "formatting beforehand, ms"), Bar("first_record_ms", "first record, ms"),
                Bar("memory_mib", "memory when idle, MiB", most=15, absolute=True),
                Bar("idle_broker_ms_per_s", "idle CPU, ms/s"), Bar("answer_again_ms", "restart, ms")), broker=STARTS, kfake=True)


CASES = (*on_defaults(), *by_cores(), *matrix(), *others(), *at_a_rate(), *reading(), *at_scale())
