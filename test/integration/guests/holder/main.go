// Command holder locks and writes one file as it is told, in a guest, and says how long each took. Lines
// on its standard input are
//
//	lock             all of the file, without waiting
//	unlock
//	write BLOCK N    4 KiB full of the number N, and fdatasync
//
// and each is answered by a line: the errno, or 0, and nanoseconds.
package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"os"
	"syscall"
	"time"
)

const blockSize = 4096

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: holder FILE")
	}
	f, err := os.OpenFile(os.Args[1], os.O_RDWR, 0)
	if err != nil {
		log.Fatal(err)
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		began := time.Now()
		var errno syscall.Errno
		if err := do(f, in.Text()); err != nil && !errors.As(err, &errno) {
			log.Fatal(err)
		}
		fmt.Println(int(errno), int64(time.Since(began)))
	}
	if err := f.Close(); err != nil {
		log.Fatal(err)
	}
}

func do(f *os.File, line string) error {
	switch line {
	case "lock":
		return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	case "unlock":
		return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_UNLCK})
	}
	var block, n uint64
	if _, err := fmt.Sscanf(line, "write %d %d", &block, &n); err != nil {
		return fmt.Errorf("%q: %w", line, err)
	}
	if _, err := f.WriteAt(bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), blockSize/8), int64(block)*blockSize); err != nil {
		return err
	}
	return syscall.Fdatasync(int(f.Fd()))
}
