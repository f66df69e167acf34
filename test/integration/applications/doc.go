// Package applications runs programs that people use on a mounted volume, while one node
// after the other is killed, and compares what comes of it with the same on the local disk.
//
// A program is a script in testdata, which runs in an empty directory, under bash -eu, and a
// line of the table in applications_test.go. What it prints, how it ends and the tree that it
// leaves must be those of the local disk, and the same through both mounts. It is run again
// until nodes have died under it. In its environment are
//
//	OTHER  the same directory through a second mount (on the local disk, the same directory)
//	LOCAL  an empty directory on the local disk
//	FILES  200 files to work with: a/1 to e/40
//
// It has a network of its own, so that every port is free. Files that no two runs write alike
// are named in a line "# not compared: PATTERN...". Databases, which also outlive the machine
// that they are on, are in database_test.go. snapshots_test.go starts PostgreSQL from volume
// snapshots. This package has no code of its own.
//
// The tests need root, /dev/fuse and the packages of `scripts/deps.sh applications`. Set
// ASHLAR_APPLICATIONS to "all" to run every program instead of the short list, and to take
// 20 snapshots instead of 3.
package applications
