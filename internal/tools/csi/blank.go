package csi

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// blank asks the cluster whether the disk holds no data at all. The answer comes over the disk's own
// session, so it is about this disk and this moment. A flag from the controller would be stale after a reboot.
func (d disk) blank() (bool, error) {
	f, err := os.Open(d.path())
	if err != nil {
		return false, err
	}
	defer f.Close()
	size, blockSize := d.size(), d.number("queue/logical_block_size")
	if blockSize <= 0 || size < blockSize {
		return false, errors.New("the disk has no size")
	}
	return allDeallocated(uint64(size/blockSize), func(lba uint64) ([]byte, error) { return getLBAStatus(f, lba) })
}

// The reply to GET LBA STATUS (SBC-3 §5.6) with one descriptor.
const (
	lbaStatusSize  = 24
	lbaDeallocated = 1
)

// allDeallocated reports whether the replies to GET LBA STATUS describe every block as deallocated.
func allDeallocated(blocks uint64, ask func(lba uint64) ([]byte, error)) (bool, error) {
	be := binary.BigEndian
	for lba := uint64(0); lba < blocks; {
		reply, err := ask(lba)
		if err != nil {
			return false, err
		}
		if len(reply) < lbaStatusSize || be.Uint64(reply[8:]) != lba || be.Uint32(reply[16:]) == 0 {
			return false, fmt.Errorf("invalid reply to GET LBA STATUS for block %d: %x", lba, reply)
		}
		if reply[20]&0xf != lbaDeallocated {
			return false, nil
		}
		lba += uint64(be.Uint32(reply[16:]))
	}
	return true, nil
}

// sgHeader is struct sg_io_hdr of <scsi/sg.h>.
type sgHeader struct {
	interfaceID, direction   int32
	commandLen, senseMax     uint8
	_                        uint16
	dataLen                  uint32
	data, command, sense     *byte
	timeoutMS                uint32
	_                        [2]uint32
	_                        uintptr
	status, _, _, senseLen   uint8
	hostStatus, driverStatus uint16
	_                        [3]uint32
}

const (
	sgIO         = 0x2285
	sgFromDevice = -3
	sgTimeoutMS  = 60_000
	// sgTries allows for unit attentions, each of which fails one command.
	sgTries = 4
)

func getLBAStatus(f *os.File, lba uint64) (reply []byte, err error) {
	command := [16]byte{0: 0x9e, 1: 0x12, 13: lbaStatusSize}
	binary.BigEndian.PutUint64(command[2:], lba)
	for range sgTries {
		var sense [32]byte
		reply = make([]byte, lbaStatusSize)
		h := sgHeader{
			interfaceID: 'S', direction: sgFromDevice, timeoutMS: sgTimeoutMS,
			command: &command[0], commandLen: uint8(len(command)), sense: &sense[0], senseMax: uint8(len(sense)), data: &reply[0], dataLen: lbaStatusSize,
		}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), sgIO, uintptr(unsafe.Pointer(&h))); errno != 0 {
			return nil, fmt.Errorf("GET LBA STATUS failed: %w", errno)
		}
		if h.status == 0 && h.hostStatus == 0 && h.driverStatus == 0 {
			return reply, nil
		}
		err = fmt.Errorf("GET LBA STATUS failed with status %d, host status %d and sense data %x", h.status, h.hostStatus, sense[:h.senseLen])
	}
	return nil, err
}
