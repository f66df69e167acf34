// Package harness runs Ashlar as real processes for tests and benchmarks.
package harness
