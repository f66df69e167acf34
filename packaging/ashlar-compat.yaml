name: ashlar-compat
arch: all
version: ${VERSION}
version_schema: none
release: "1"
maintainer: Ashlar maintainers <ashlarfs@users.noreply.github.com>
description: |
  tgt-compatible commands for Ashlar
  Provides tgtadm and tgt-admin, so that existing scripts and targets.conf files
  can manage the iSCSI targets of an Ashlar cluster.
homepage: https://github.com/ashlarfs/ashlar
license: Apache-2.0
section: admin
priority: optional
depends: [ashlar]
contents:
  - {src: /usr/bin/ashlar, dst: /usr/sbin/tgtadm, type: symlink}
  - {src: /usr/bin/ashlar, dst: /usr/sbin/tgt-admin, type: symlink}
  - {src: ../man1/ashlar-tgtadm.1.gz, dst: /usr/share/man/man8/tgtadm.8.gz, type: symlink}
  - {src: ../man1/ashlar-tgt-admin.1.gz, dst: /usr/share/man/man8/tgt-admin.8.gz, type: symlink}
  - {dst: /usr/share/doc/ashlar-compat, type: dir, file_info: {mode: 0755}}
  - {src: LICENSE, dst: /usr/share/doc/ashlar-compat/copyright, file_info: {mode: 0644}}
overrides:
  deb: {conflicts: [tgt]}
  rpm: {conflicts: [scsi-target-utils]}
