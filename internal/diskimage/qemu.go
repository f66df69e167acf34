package diskimage

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// CanConvert reports whether qemu-img is installed.
func CanConvert() bool {
	_, err := exec.LookPath("qemu-img")
	return err == nil
}

// qemuName returns the name that qemu-img has for a format.
func qemuName(format string) string {
	if format == "vhd" {
		return "vpc"
	}
	return format
}

// Check fails if qemu-img finds a container damaged. A conversion alone would read the missing part of a
// truncated file as zeros.
func Check(ctx context.Context, format, name string) error {
	const onlyLeaks, notSupported = 3, 63 // exit statuses in qemu-img(1)
	name, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	if format == "vdi" {
		if err := checkVDILength(name); err != nil {
			return err
		}
	}
	out, err := exec.CommandContext(ctx, "qemu-img", "check", "-f", qemuName(format), name).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); err == nil || ok && (exit.ExitCode() == onlyLeaks || exit.ExitCode() == notSupported) {
		return nil
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("the %s file cannot be read, and may be incomplete or damaged: qemu-img check: %w: %s", format, err, first)
}

// checkVDILength compares the length of a vdi file with its header, which `qemu-img check` does not.
func checkVDILength(name string) error {
	const dataOffset, blockSize, blocksAllocated = 0x158, 0x178, 0x184
	head, _, size, err := readEnds(name)
	if err != nil {
		return err
	}
	head = append(head, make([]byte, sectorSize)...) // the header itself may be truncated
	field := func(offset int) uint64 { return uint64(binary.LittleEndian.Uint32(head[offset:])) }
	if want := field(dataOffset) + field(blockSize)*field(blocksAllocated); uint64(size) < want {
		return fmt.Errorf("the vdi file is incomplete: it has %d of %d bytes", size, want)
	}
	return nil
}

// Convert converts a file with qemu-img, and reports the percentage that is done. The new file is private and
// synced. It is removed if the conversion fails.
func Convert(ctx context.Context, fromFormat, from, toFormat, to string, progress func(percent uint64)) error {
	// qemu-img takes a relative name with a colon for a protocol.
	from, fromErr := filepath.Abs(from)
	to, toErr := filepath.Abs(to)
	if err := errors.Join(fromErr, toErr); err != nil {
		return err
	}
	f, err := os.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = runConversion(exec.CommandContext(ctx, "qemu-img", "convert", "-p", "-f", qemuName(fromFormat), "-O", toFormat, from, to), progress)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(to))
	}
	return nil
}

func runConversion(cmd *exec.Cmd, progress func(percent uint64)) error {
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	words := bufio.NewScanner(out)
	for words.Split(bufio.ScanWords); words.Scan(); {
		var percent float64
		if _, err := fmt.Sscanf(words.Text(), "(%f/100%%)", &percent); err == nil {
			progress(uint64(percent))
		}
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("qemu-img convert: %w: %s", err, strings.TrimSpace(said.String()))
	}
	return nil
}
