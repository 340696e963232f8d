#!/bin/bash
# Starts systemd as the first process of a host that is thrown away: what it writes
# goes into the folder $1, and its network and control groups are its own. To be run by
# groups.sh.
set -euo pipefail
top=$1 root=$1/root
mkdir -p "$top"/{up,work,root,disk}
mount -t overlay overlay -o "lowerdir=/,upperdir=$top/up,workdir=$top/work" "$root"
# The new host has none of this machine's saved contexts.
chroot "$root" rm -rf /root/.config/slipway
mount -t proc proc "$root/proc"
mount -t sysfs sysfs "$root/sys"
mount --bind /dev "$root/dev"
for dir in run tmp; do mount -t tmpfs tmpfs "$root/$dir"; done
if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
	mount -t cgroup2 cgroup "$root/sys/fs/cgroup"
else
	mount -t tmpfs tmpfs "$root/sys/fs/cgroup"
	mkdir "$root/sys/fs/cgroup/systemd"
	mount -t cgroup -o none,name=systemd,xattr cgroup "$root/sys/fs/cgroup/systemd"
	for controller in $(awk -F: '$2 != "" && $2 !~ /=/ { print $2 }' /proc/self/cgroup); do
		mkdir "$root/sys/fs/cgroup/$controller"
		mount -t cgroup -o "$controller" cgroup "$root/sys/fs/cgroup/$controller"
	done
fi
# Docker and private engines cannot keep their data on an overlay.
mkdir -p "$root/srv/disk"
mount --bind "$top/disk" "$root/srv/disk"
ip link set lo up
export container=slipway
# Below a plain chroot, the kernel refuses user namespaces.
cd "$root"
mount --move . /
exec chroot . /lib/systemd/systemd --system --unit=basic.target
