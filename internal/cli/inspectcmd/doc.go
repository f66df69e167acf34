// Package inspectcmd implements `ashlar inspect`, which checks a stopped node's files and recovers data from
// its disks. It needs Linux.
package inspectcmd
