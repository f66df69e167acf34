// Package devcmd implements `ashlar dev`, which runs a local cluster for experiments. It needs Linux.
package devcmd
