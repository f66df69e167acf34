// Package trust tests, against real processes, who is let in and what each may do there.
// It has no code of its own.
//
// The tests that mount a volume need root and /dev/fuse.
package trust
