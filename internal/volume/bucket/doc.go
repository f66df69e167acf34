// Package bucket reads and writes the objects of S3 buckets. It is the data path below the S3
// gateway, as package file is below a mount. It knows nothing of HTTP, signatures or checksums.
//
// It holds no leases and caches nothing, so any number of gateways can serve one bucket.
//
// # Writing
//
//	Write, Clone or Assemble -> Staged: a file without a name, on stable storage
//	Staged.Publish           -> one commit names it and checks the precondition
//
// A staged file belongs to a Session. If the session expires, the masters delete the file, and no
// later session can publish it (I-7).
//
// # Reading
//
// A mount may change a file in place. So a Reader asks the masters after each piece whether the
// content version is still the same, and returns the piece only then.
//
// # Errors
//
// Errors have the kinds that the messages in package wire document. NoSession and OutcomeUnknown
// mean that the session has expired. Stale means that the masters have reclaimed a staged file.
// The client should repeat its request in these cases.
package bucket
