"""The measurements of `benches/compare` that start their own servers and take their own options."""

from harness.commands import Command
from harness.programs import python_environment

COMMANDS = {
    "cluster": Command(
        "benches/measurements/cluster/main.py",
        "Latency, balance, CPU time and requests to etcd and the store in a cluster",
        python=python_environment,
    ),
    "dev-cluster": Command(
        "benches/measurements/dev_cluster.py",
        "Startup, memory and controls of a test cluster, beside kfake and librdkafka's mock",
    ),
    "dev-groups": Command(
        "benches/measurements/dev_groups.py",
        "Twelve tests of consumer groups, each with a test broker of its own",
        python=python_environment,
    ),
    "gateway": Command(
        "benches/measurements/gateway.py",
        "CPU time for producing, schema look-ups and search through the gateway",
    ),
    "instructions": Command(
        "benches/measurements/instructions.py",
        "Instructions for one Produce and one Fetch request",
    ),
    "memory": Command(
        "benches/measurements/memory/main.py",
        "What the default budget takes under a memory cap, beside Apache Kafka with 1 GiB of heap",
    ),
    "mirror": Command(
        "benches/measurements/mirror/main.py",
        "Catch-up rate, CPU time and lag of the mirror beside MirrorMaker 2, and 10,000 partitions",
        python=python_environment,
    ),
    "registry": Command(
        "benches/measurements/registry.py",
        "Look-ups among 50,000 schemas, and transitive compatibility checks",
    ),
    "request-time": Command(
        "benches/measurements/request_time.py",
        "Where the time of a Produce request goes: appending, waiting, writing and syncing",
    ),
    "scaling": Command(
        "benches/measurements/scaling/main.py",
        "Whether the cost of one operation grows with the state beside it",
    ),
    "security": Command(
        "benches/measurements/security.py",
        "The cost of TLS, SCRAM and ACLs, compared with Apache Kafka",
    ),
    "share": Command(
        "benches/measurements/share.py",
        "Share consumers, compared with Apache Kafka",
    ),
}
