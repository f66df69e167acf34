// Package fscmd implements `ashlar fs`, which lists, copies and changes the files of a volume without a mount.
package fscmd
