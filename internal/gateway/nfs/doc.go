// Package nfs serves directories of volumes over NFS 3, 4.1 and 4.2 (RFC 1813, 8881, 7862). It turns
// operations into calls of package file, as package fusefs does for the kernel of this machine,
// and so is coherent with every mount: names, attributes and data come from what is leased here,
// and byte-range locks are those of the masters.
//
//	service     which directories there are, to whom; listens while there are any
//	exports     the tree that clients see, and what a client may do where
//	nested      exports inside exports, and handles whose export was removed
//	users       who calls, with which groups, and the owners that clients name
//	flavors     how calls have to be protected there: by kerberos, by tls; protect is that for a client's state
//	handle      file handles, the same from every gateway
//	compound    carries out the operations of a call, one after the other
//	record      runs a call for its client record (package clientstate), and makes each change once
//	clients     the NFS 4 clients and their incarnations
//	session     each call once: slots keep answers
//	state       the state ids that stand for open files (share) and locks (lock)
//	backchannel calls to clients: lockwait notifies waiters for locks, recall takes delegations back
//	delegation  read delegations, which the masters enforce
//	notes       what the masters keep of all that
//
// The operations are in files by what they are about: names, attributes, open, data, lock. Version 3
// is in those that begin with v3, with mount, and nlm for its locks. Rules that hold in every version
// are methods of request.
//
// # What an answer promises
//
// A change of metadata is durable when it is acknowledged (I-1), because this process sends every such change to the
// masters first. Data is durable when a COMMIT or a stable WRITE is acknowledged. Until then it is buffered here. If
// this process ends or its session with the masters expires, the write verifier tells clients to send the data again.
//
// What clients have, opens and locks, is in the masters' log and outlives this process. Sessions do
// not, but for their last changes. Nothing is ever reclaimed, and so there is no grace period.
//
// # Several addresses
//
// Each address that clients use is a server of its own, in one scope, whichever gateway has it: a
// client that is known at one is not at another. So an address can move with its clients.
//
// # Lock order
//
//	client4.mu
//	    caller.busy
//	        open.mu, delegation.mu, delegating.mu
//	            locking.mu
//	                caller.mu
//	                    session.mu
package nfs
