// Package localread lets processes of one machine read the files of a chunkserver beside it,
// without asking it each time. What makes an answer of the chunkserver good (its lease, the epoch,
// no write in flight) stands in a page of memory that both have: who reads looks at it before
// and after, and what was read between counts only if nothing has changed.
//
// A Host is the chunkserver's side. It has a Slot for each placement group that it leads, which is
// open while the group's files may be read. It closes a slot before it changes a file, and so
// before it tells anybody that it did: a Guest that finds the slot open after a read, by the number
// that it had before, has read what the chunkserver would have answered at that moment.
//
// The page outlives its host, whose lease then still runs though the masters may know that it
// is dead: its connections were closed. So the host holds a robust futex in the page
// (set_robust_list(2)). The kernel marks that when a thread exits, in exit_mm, and closes
// descriptors only after that, in exit_files (do_exit in kernel/exit.c).
//
// Nothing survives a crash.
package localread
