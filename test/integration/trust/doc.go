// Package trust tests, against real processes, who is let in and what each may do there.
// It has no code of its own.
//
// What mounts needs root and /dev/fuse and is skipped without them, unless ASHLAR_E2E is
// "required": then their absence is a failure.
package trust
