// Package trashcmd implements `ashlar trash`, which lists, restores and purges deleted files, images and volumes.
package trashcmd
