"""A cluster on the servers that operators run: secured etcd, a reverse proxy, Azure's API."""
