// Package address has floating addresses be at gateways: each at one of them, and at another
// when that is lost.
//
//	client.Address      what is wanted, a document
//	View.Plan           where each should be: every gateway finds the same
//	seat                waits for the lock address/ADDR, and has the address while it has that
//	keeper              has the kernel keep it, for a lifetime that ends before the lock can be another's
//	roll                the connections of an address, written down for its next owner
//	guard               a process that removes addresses when this one is killed
//
// # One owner
//
// Whoever has the lock may have the address. A session that is lost is taken for that by the
// masters some time after its lease has ended; by then the kernel has removed the address,
// whatever became of the process: it never keeps one for longer than the lifetime that it
// was last told, and is told a new one only after the lease was renewed. A process that is
// proven dead has lost its locks at once: then its guard removes its addresses, and who
// takes one asks first whether somebody has it still.
//
// # A move
//
// The next owner waits for the lock and says so. The last removes the address, ends its connections
// without a word, writes the roll and unlocks. The next asks the network, listens, adds the address,
// announces it and has those of the roll reset: no client connects again before it can be served.
//
// Nothing here survives a crash.
package address
