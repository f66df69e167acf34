// Package address serves floating addresses (virtual IPs). Each address is on one gateway, and fails over to another
// when that gateway fails.
//
//	admin.Address       the configuration record of an address
//	View.Plan           where each should be: every gateway finds the same
//	candidate           waits for the lock address/ADDR, and holds the address while it holds the lock
//	renewer             renews the address in the kernel, with a lifetime that ends before the lock can move
//	roll                the connections of an address, written down for its next owner
//	watchdog            a process that removes addresses when this one is killed
//
// # One owner
//
// The holder of the lock may have the address. The masters expire a session some time after its lease has ended. By
// then the kernel has removed the address, whatever happened to the process, because an address has a lifetime that is
// extended only after a renewal of the lease. A process that is proven dead loses its locks at once. Its watchdog then
// removes its addresses, and the next owner first probes whether another machine still has the address.
//
// # A move
//
// The next owner waits for the lock and says so. The last removes the address, ends its connections
// without a word, writes the roll and unlocks. The next asks the network, listens, adds the address,
// announces it and has those of the roll reset: no client connects again before it can be served.
//
// Nothing here survives a crash.
package address
