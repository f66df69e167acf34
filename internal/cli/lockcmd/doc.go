// Package lockcmd implements `ashlar lock`, which holds and lists cluster-wide locks.
package lockcmd
