// Package exit defines the exit statuses of all commands, and derives the status from an error.
package exit
