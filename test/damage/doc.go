// Package damage is the exhaustive damage test. It fills a small cluster, stops it, damages one
// structure of one kind of file on one node, starts the cluster and checks that no data is lost
// or wrong. It repeats this for every structure and every kind of damage.
//
// Nodes are made of the real packages. They run in one process, in virtual time
// (testing/synctest), with in-memory disks and without sockets. docs/internals/damage-test.md
// describes the cases and how to run one.
package damage
