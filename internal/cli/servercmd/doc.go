// Package servercmd implements the commands that set up and run a node on this machine: `ashlar install`,
// `doctor`, `encryption` and `serve`.
package servercmd
