#!/usr/bin/env bash
# Checks the Debian package and its systemd unit.
#
#     compat/run deb
#
# Builds the package from HIGHWATER_BIN, or else from a `dist` build. Boots a minimal Debian with
# systemd-nspawn, without a network, and runs `checks` in it. Then runs lintian. Needs root on
# Debian, and installs its tools. The package itself is never installed on this machine.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
base=${COMPAT_CACHE:-${CARGO_TARGET_DIR:-target}/compat}/debian-systemd-2
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT

install_tools() {
  hash debootstrap dpkg-shlibdeps lintian systemd-nspawn 2> /dev/null && return
  apt-get update -qq
  apt-get install -y -qq --no-install-recommends debootstrap dpkg-dev lintian systemd-container
}

# The same release as this machine, whose libraries the binary is linked against.
create_base_system() {
  [[ -d $base ]] && return
  local release
  release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
  debootstrap --variant=minbase --include=systemd,dbus,ca-certificates,kcat,strace \
    "$release" "$work/base" > /dev/null
  mkdir -p "$(dirname "$base")"
  mv "$work/base" "$base"
}

install_tools
create_base_system
mkdir "$work/shared"
cp compat/suites/deb/checks "$work/shared"
for revision in 1 2; do
  # Fast compression; the default takes longer than all the checks.
  package=$(DPKG_DEB_COMPRESSOR_LEVEL=0 DEB_OUTPUT=$work/shared DEB_REVISION=$revision \
    packaging/build-deb ${HIGHWATER_BIN:+"$HIGHWATER_BIN"})
done

cp -a "$base" "$work/root"
# Where systemd is not running, there is no one to create a scope for the container.
scope=()
[[ -d /run/systemd/system ]] || scope=(--keep-unit)
timeout 600 systemd-nspawn --quiet --directory "$work/root" --bind "$work/shared:/shared" \
  --private-network --register no "${scope[@]}" --link-journal no --console passive --boot \
  systemd.run=/shared/checks systemd.run_success_action=exit systemd.run_failure_action=exit \
  &> "$work/console" || true
cat "$work/shared/output" || cat "$work/console"
[[ -e $work/shared/passed ]]

# The suppressed tag is about uploads to Debian.
lintian --allow-root --fail-on error,warning --suppress-tags initial-upload-closes-no-bugs "$package"
echo "ok: lintian"
