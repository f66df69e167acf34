// Package metacache is a client's cache of the metadata of a volume. It holds the leases, buffers
// metadata changes, and decides when the data of a file may be used. It reaches that data
// only through Files.
//
// Names and attributes are kept, and answered without asking, for as long as there is a lease
// on their inode and the session's own lease holds (lease.go, I-6). Those of what is leased
// exclusively are changed here (underlease.go) and noted in a change buffer (changebuffer.go), which the
// leader is sent with many changes at a time; whatever depends on one of them waits for it
// (ordered.go).
//
// To read a file's data takes a shared lease, to write it an exclusive one (use.go). When the
// leader wants a lease back, what is buffered is written and committed and caches above are
// told to drop theirs (giveback.go). Small files that will probably be read next are read
// before that, and known as their attributes are (following.go).
//
// Answers come in any order, and leases are not in the log: what operation an
// answer belongs to is numbered, and it gives no lease if it was asked before
// one on the same inode was given back, or before a hello.
//
// # Lock order
//
// Files comes before leases.mu. That is a leaf but for drops.mu, and no call that may block
// is made under any of these.
package metacache
