// Package e2e tests files end to end: real processes started by `ashlar dev
// up`, a volume in the kernel, a source tree of ten thousand files copied in
// while nodes are killed with -9, and every byte and attribute compared
// afterwards. It has no code of its own.
//
// The tests need root and /dev/fuse.
package e2e
