"""Cluster mirroring from Apache Kafka."""
