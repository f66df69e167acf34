// Package poolcmd implements `ashlar pool`, and `ashlar tier` for the erasure-coded cold tier of a pool.
package poolcmd
