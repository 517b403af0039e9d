"""A pytest plugin that closes a race in kafka-python 3.0, for that client's own tests.

A new consumer requests metadata in the background. If it subscribes while that request is in
flight, the response clears its need for an update, and it does not ask for its topics until
`metadata_max_age_ms` has passed. Apache Kafka's Java client repeats the request, as this does.
"""

from kafka.cluster import ClusterMetadata  # type: ignore[import-untyped]

refresh = ClusterMetadata._do_refresh_metadata


async def refresh_for_all_topics(cluster: ClusterMetadata, node_id: int | str | None) -> None:
    requested = set(cluster._topics)
    await refresh(cluster, node_id)
    if not requested.issuperset(cluster._topics):
        cluster.request_update()


ClusterMetadata._do_refresh_metadata = refresh_for_all_topics
