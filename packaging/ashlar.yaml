name: ashlar
arch: ${ARCH}
version: ${VERSION}
version_schema: none
release: "1"
maintainer: Ashlar maintainers <ashlarfs@users.noreply.github.com>
description: |
  Highly available file, object and block storage on ordinary machines
  Ashlar turns a few Linux machines into one storage cluster. It serves files
  through FUSE, NFS and SMB, the same files as objects through S3, and
  thin-provisioned disk images through iSCSI and NBD. The cluster keeps serving
  when a process, a disk or a machine fails.
homepage: https://github.com/ashlarfs/ashlar
license: Apache-2.0
section: admin
priority: optional
recommends: [fuse3]
# Not recommended: apt would install Samba on every node and client.
suggests: [ashlar-smb, smartmontools]
contents:
  - {src: ashlar, dst: /usr/bin/ashlar}
  - {src: /usr/bin/ashlar, dst: /usr/sbin/mount.ashlar, type: symlink}
  - {src: /usr/bin/ashlar, dst: /usr/sbin/mount.fuse.ashlar, type: symlink}
  - {src: /usr/bin/ashlar, dst: /usr/sbin/umount.fuse.ashlar, type: symlink}
  - {src: ashlar.service, dst: /usr/lib/systemd/system/ashlar.service, file_info: {mode: 0644}}
  - {dst: /etc/ashlar, type: dir, file_info: {mode: 0755}}
  - {src: needrestart.conf, dst: /etc/needrestart/conf.d/ashlar.conf, type: config, packager: deb, file_info: {mode: 0644}}
  - {src: libvirt.apparmor, dst: /etc/apparmor.d/abstractions/libvirt-qemu.d/ashlar, type: config, packager: deb, file_info: {mode: 0644}}
  - {src: man/*.gz, dst: /usr/share/man/man1/, file_info: {mode: 0644}}
  - {src: ../man1/ashlar-mount.1.gz, dst: /usr/share/man/man8/mount.ashlar.8.gz, type: symlink}
  - {src: completion.bash, dst: /usr/share/bash-completion/completions/ashlar, file_info: {mode: 0644}}
  - {src: completion.fish, dst: /usr/share/fish/vendor_completions.d/ashlar.fish, file_info: {mode: 0644}}
  - {src: completion.zsh, dst: /usr/share/zsh/vendor-completions/_ashlar, packager: deb, file_info: {mode: 0644}}
  - {src: completion.zsh, dst: /usr/share/zsh/site-functions/_ashlar, packager: rpm, file_info: {mode: 0644}}
  - {dst: /usr/share/ashlar, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/ashlar/monitoring, type: dir, file_info: {mode: 0755}}
  - {src: ashlar-rules.yml, dst: /usr/share/ashlar/monitoring/ashlar-rules.yml, file_info: {mode: 0644}}
  - {src: grafana.json, dst: /usr/share/ashlar/monitoring/grafana.json, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/ashlar/copyright, file_info: {mode: 0644}}
  - {src: manual, dst: /usr/share/doc/ashlar, type: tree}
scripts:
  postinstall: installed.sh
  preremove: removing.sh
  postremove: removed.sh
