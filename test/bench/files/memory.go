package main

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const (
	// reportedBlock is the size of the free blocks that Linux returns to a hypervisor.
	reportedBlock = 2 * mib
	residentMax   = 3 << 30 // bytes
)

// keepMemoryResident keeps a hypervisor from taking away some of this machine's free memory.
//
// With free page reporting, the hypervisor takes memory back within seconds. Its next use then costs
// more CPU time than a file system spends on the data in it, at random. So this function touches the
// memory, and frees all but one page of each block. The kernel allocates such fragments first.
func keepMemoryResident(size int) error {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_POPULATE)
	for at := 0; err == nil && at+reportedBlock <= size; at += reportedBlock {
		err = unix.Madvise(b[at+os.Getpagesize():at+reportedBlock], unix.MADV_DONTNEED)
	}
	if err != nil {
		return fmt.Errorf("cannot prepare %d MiB of memory: %w", size/mib, err)
	}
	return nil
}
