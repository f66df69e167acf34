// Package posix compares an Ashlar mount with a local file system, call by
// call: the same system calls, as root and as others, are made in a directory
// of each, and after every one the errno, what it returned, and all that
// stat(2) tells of every file must be the same.
//
// What one mount does, and two, is also compared with models: bytes at random,
// listings while names come and go, the largest file.
//
// The families in testdata are tables of cases that read like the manual
// pages. test/integration/guests runs them over NFS, too, without the calls in notOverNFS.
//
// The tests start their own cluster, unless ASHLAR_POSIX_DIR is set:
//
//	ASHLAR_POSIX_DIR=/mnt/main    an existing mount to test
//	ASHLAR_POSIX_DIR2=/mnt/again  a second mount of the same volume
//	ASHLAR_POSIX_REF=/srv/ext4    the local directory to compare with
package posix
