// Package localread lets the processes of a machine read the files of its chunkserver directly, without a request for
// each read. The conditions for a valid reply of the chunkserver (its lease, the epoch, no write in flight) are in a
// shared page of memory. A reader checks the page before and after a read, and uses the data only if nothing has
// changed.
//
// A Server is the chunkserver's side. It has a Slot for each placement group that it leads, which is open while the
// group's files may be read. It closes the slot before it changes a file, and so before it acknowledges the change. A
// Reader that finds the slot open after a read, with the same number as before, has read the data that the chunkserver
// would have returned.
//
// The page outlives its server. The lease then still runs, although the masters may know from the closed connections
// that the server is dead. The server therefore holds a robust futex in the page (set_robust_list(2)). The kernel marks
// the futex when a thread exits, in exit_mm, and closes descriptors only afterwards, in exit_files (do_exit in
// kernel/exit.c).
//
// Nothing survives a crash.
package localread
