name: ashlar-proxmox
arch: all
version: ${VERSION}
version_schema: none
release: "1"
maintainer: Ashlar maintainers <ashlarfs@users.noreply.github.com>
description: |
  Ashlar storage plugin for Proxmox VE
  Adds the storage type "ashlar", which keeps the disks of virtual machines in
  an Ashlar pool. It supports snapshots, linked clones and live migration.
homepage: https://github.com/ashlarfs/ashlar
license: Apache-2.0
section: admin
priority: optional
depends: ["ashlar (>= ${VERSION})", libjson-perl, libnbd-bin, "libpve-storage-perl (>= 8)"]
contents:
  - {src: proxmox/AshlarPlugin.pm, dst: /usr/share/perl5/PVE/Storage/Custom/AshlarPlugin.pm, file_info: {mode: 0644}}
  - {src: proxmox/mount-generator, dst: /usr/lib/systemd/system-generators/ashlar-proxmox, file_info: {mode: 0755}}
  - {src: proxmox/mount.service, dst: /usr/lib/systemd/system/ashlar-proxmox-mount@.service, file_info: {mode: 0644}}
  - {dst: /usr/share/doc/ashlar-proxmox, type: dir, file_info: {mode: 0755}}
  - {src: LICENSE, dst: /usr/share/doc/ashlar-proxmox/copyright, file_info: {mode: 0644}}
deb:
  # The services of Proxmox VE reload their plugins on this trigger.
  triggers: {activate_noawait: [pve-api-updates]}
