package vfs

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"
)

// Meaning is what an error of the system says: who has to do something about it.
type Meaning uint8

const (
	// Failed says that the disk did not do what it has to, or nobody knows what it did. It
	// is also what every error means that is not in the table.
	Failed Meaning = iota
	// Busy says that the process or the machine is short of something for a while. Nothing is
	// wrong with what was asked, nor with whom: it is asked again.
	Busy
	// Full says that there is no room for more.
	Full
)

// meanings is the one table from errnos to what they mean, for files, sockets and the
// start of processes alike. What is there, and not merely left out, was looked up: errno(3),
// open(2), write(2), accept(2), fork(2), and blk_errors of the kernel's block/blk-core.c,
// which is how the errors of a device reach a program.
var meanings = map[syscall.Errno]Meaning{
	syscall.EMFILE:  Busy, // RLIMIT_NOFILE
	syscall.ENFILE:  Busy, // fs.file-max
	syscall.ENOMEM:  Busy, // also BLK_STS_RESOURCE: the kernel had no memory for a request
	syscall.ENOBUFS: Busy,
	syscall.EINTR:   Busy,
	syscall.EAGAIN:  Busy, // also RLIMIT_NPROC (fork), BLK_STS_AGAIN

	syscall.ENOSPC: Full, // also BLK_STS_NOSPC, of thin devices
	syscall.EDQUOT: Full,

	syscall.EIO:       Failed, // BLK_STS_IOERR; a file system that was shut down
	syscall.EROFS:     Failed, // ext4 with errors=remount-ro, after an error
	syscall.EBADMSG:   Failed, // EFSBADCRC of ext4, XFS and btrfs
	syscall.ENODATA:   Failed, // BLK_STS_MEDIUM
	syscall.EILSEQ:    Failed, // BLK_STS_PROTECTION
	syscall.ENOLINK:   Failed, // BLK_STS_TRANSPORT
	syscall.ETIMEDOUT: Failed, // BLK_STS_TIMEOUT
	syscall.ETIME:     Failed, // BLK_STS_DURATION_LIMIT
	syscall.ENODEV:    Failed, // BLK_STS_OFFLINE
	syscall.ENXIO:     Failed, // the device was removed
	syscall.ESTALE:    Failed, // the file is gone below a network file system
}

// Judge tells what an error means of an operation that could be repeated: one that
// opens, reads, writes at an offset, lists, starts. It must not be asked about a sync:
// whatever that fails with, ENOMEM of a write-back included, the kernel calls the pages
// clean from then on, and what was in them may be nowhere (File.Sync). Nor about a lock,
// whose EAGAIN says that somebody has it.
func Judge(err error) Meaning {
	var e syscall.Errno
	if errors.As(err, &e) {
		return meanings[e]
	}
	return Failed
}

// OfDisk tells whether an error is known to come from a disk that failed, or is full:
// not from what is on it, nor from where it was looked for.
func OfDisk(err error) bool {
	var e syscall.Errno
	if !errors.As(err, &e) {
		return false
	}
	m, known := meanings[e]
	return known && m != Busy
}

// Taken tells of an error of FS.Lock whether somebody has the lock. Any other is the
// disk's: a file system that was made read-only after an error opens no lock file.
func Taken(err error) bool { return errors.Is(err, syscall.EWOULDBLOCK) }

// busyPause is how often it is looked whether a shortage is over.
const busyPause = 10 * time.Millisecond

// shortage is when an operation last met one, in nanoseconds after start; 0 for never.
var (
	start    = time.Now()
	shortage atomic.Int64
)

// Patiently repeats f until its error is not Busy. f must be one of those that Judge is for.
func Patiently(f func() error) error {
	for {
		err := f()
		if err == nil || Judge(err) != Busy {
			return err
		}
		shortage.Store(int64(time.Since(start)) + 1)
		<-time.After(busyPause)
	}
}

// Short tells whether an operation of this process had to wait for descriptors or memory
// within the last d. That a disk answers nothing says nothing of the disk then.
func Short(d time.Duration) bool {
	at := shortage.Load()
	return at > 0 && time.Since(start)-time.Duration(at) < d
}
