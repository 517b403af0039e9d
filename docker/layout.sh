#!/bin/bash
# Builds the file tree of an image: layout.sh minimal|compatible DIRECTORY. The binary, the licence
# and the files of scripts/ are next to this script.
set -euo pipefail
source=$(dirname "$0") flavour=$1 root=$2
binary=/usr/local/bin/highwater
user=10001
tools=(kafka-topics kafka-console-producer kafka-console-consumer kafka-consumer-groups
  kafka-configs kafka-broker-api-versions kafka-storage kafka-server-start kafka-acls
  kafka-cluster kafka-get-offsets kafka-metadata-quorum kafka-producer-perf-test)

link() { # TARGET PATH...
  for path in "${@:2}"; do
    mkdir -p "$root${path%/*}"
    ln -s "$1" "$root$path"
  done
}

script() { # NAME PATH...
  for path in "${@:2}"; do install -D "$source/$1" "$root$path"; done
}

common() {
  install -D "$source/highwater" "$root$binary"
  install -D -m 644 -t "$root/usr/share/doc/highwater" "$source"/{*LICENSE*,NOTICE}
  link $binary /usr/local/bin/highwater-{entrypoint,health} /usr/bin/{cub,ub}
  for tool in "${tools[@]}"; do
    link $binary "/usr/bin/$tool"{,.sh} {/opt/kafka,/opt/bitnami/kafka}"/bin/$tool.sh"
  done
  install -d -m 1777 "$root/tmp"
  # A new volume inherits the mode of its mount point, and the container may run as any user.
  install -d -m 777 -o $user "$root"{/data,/store,/var/lib/kafka{,/data},/bitnami{,/kafka{,/data}}} \
    "$root"/{backups,kafka{,/kafka-logs}} "$root"/tmp/{kraft-combined-logs,kafka-logs}
}

# There is no base system, so the image gets the binary's shared libraries, the public CA
# certificates and an account.
minimal() {
  ldd "$source/highwater" | grep -o '/[^ ]*' | xargs cp --parents --dereference -t "$root"
  cp --parents --dereference -t "$root" /etc/ssl/certs/ca-certificates.crt \
    /usr/share/doc/{ca-certificates,libc6,libgcc-s1}/copyright \
    /usr/share/common-licenses/{LGPL-2.1,GPL-3}
  echo "highwater:x:$user:$user::/data:/sbin/nologin" > "$root/etc/passwd"
  echo "highwater:x:$user:" > "$root/etc/group"
}

compatible() {
  for tree in /etc/kafka/docker /etc/confluent/docker; do
    script run $tree/run
    script launch $tree/launch
    script configure $tree/{configure,ensure}
    script empty $tree/{bash-config,configureDefaults}
  done
  script launch /opt/bitnami/scripts/kafka/run.sh /usr/bin/start-kafka.sh
  script setup /opt/bitnami/scripts/kafka/setup.sh
  link $binary /usr/local/bin/highwater-setup
  script exec /opt/bitnami/scripts/kafka/entrypoint.sh /__cacert_entrypoint.sh
  link /opt/bitnami/scripts/kafka/entrypoint.sh /entrypoint.sh
  link /opt/bitnami/scripts/kafka/run.sh /run.sh
  script zookeeper-server-start /usr/bin/zookeeper-server-start
  # Start scripts pass these files to kafka-storage and kafka-server-start, or write to them.
  for file in /etc/kafka/{kafka,server}.properties /opt/kafka/config/{,kraft/}server.properties \
    /opt/bitnami/kafka/config/server.properties /zookeeper.properties; do
    install -D -m 664 -o $user /dev/null "$root$file"
  done
  mkdir -p "$root"{/etc/kafka/secrets,/mnt/shared/config}
  # The broker may run as any user. It links mounted files here, and init scripts append settings.
  install -d -m 777 -o $user "$root"/opt{,/bitnami}/kafka/config
  chmod 666 "$root"/opt{,/bitnami}/kafka/config/server.properties
  link config /opt/bitnami/kafka/conf
  # Testcontainers edits the scripts in place, and adds one to /opt/kafka.
  chown -hR $user:0 "$root"{/etc/kafka,/etc/confluent,/opt/kafka}
  chmod -R g+w "$root"{/etc/kafka,/etc/confluent,/opt/kafka}
}

common
case $flavour in
  minimal) minimal ;;
  compatible) compatible ;;
  *) echo "unknown flavour: $flavour" >&2 && exit 2 ;;
esac
