// Package inuse finds the iSCSI hosts that a change to a file or an image would harm, so that a command
// can name them before it asks for --force.
package inuse
