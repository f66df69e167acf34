// Package clustercmd implements the commands for the cluster's hardware and its failures: `ashlar node`, `disk`,
// `repair`, `scrub` and `lost`.
package clustercmd
