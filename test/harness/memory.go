package harness

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const (
	// reportedBlock is the size of the free blocks that Linux returns to a hypervisor.
	reportedBlock = 2 << 20
	residentMax   = 3 << 30 // bytes
)

// KeepMemoryResident keeps a hypervisor from taking away some of this machine's free memory.
//
// With free page reporting, the hypervisor takes memory back within seconds. Its next use then costs
// more CPU time than a file system spends on the data in it, at random. So this function touches the
// memory, and frees all but one page of each block. The kernel allocates such fragments first.
func KeepMemoryResident(bytes int64) error {
	size := int(min(bytes, residentMax))
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_POPULATE)
	for at := 0; err == nil && at+reportedBlock <= size; at += reportedBlock {
		err = unix.Madvise(b[at+os.Getpagesize():at+reportedBlock], unix.MADV_DONTNEED)
	}
	if err != nil {
		return fmt.Errorf("cannot prepare %d MiB of memory: %w", size>>20, err)
	}
	return nil
}
