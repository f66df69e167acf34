name: ashlar-smb
arch: all
version: ${VERSION}
version_schema: none
release: "1"
maintainer: Ashlar maintainers <ashlarfs@users.noreply.github.com>
description: |
  Samba and CTDB for an Ashlar gateway
  Installs the programs that a gateway needs to serve SMB. The gateway starts
  Samba, CTDB and winbind itself, so this package stops and masks their systemd
  units for as long as it is installed.
homepage: https://github.com/ashlarfs/ashlar
license: Apache-2.0
section: admin
priority: optional
contents:
  - {dst: /usr/share/doc/ashlar-smb, type: dir, file_info: {mode: 0755}}
  - {src: LICENSE, dst: /usr/share/doc/ashlar-smb/copyright, file_info: {mode: 0644}}
overrides:
  deb:
    depends: [ashlar, samba, samba-vfs-modules, ctdb, libnss-systemd]
    recommends: [winbind, libnss-winbind]
  rpm:
    depends: [ashlar, samba, ctdb]
    recommends: [samba-winbind, samba-winbind-clients]
scripts:
  postinstall: smb-units.sh
  postremove: smb-units.sh
