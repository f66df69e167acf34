package diskimage

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

// qemuInput returns the arguments with which qemu-img opens a file whose name is absolute.
func qemuInput(format, name string) []string {
	if format != "vhd" {
		return []string{"-f", format, name}
	}
	// By default qemu-img computes the size of many vhd files from their geometry, which drops the end of the disk.
	return []string{"--image-opts", "driver=vpc,force_size_calc=current_size,file.filename=" + strings.ReplaceAll(name, ",", ",,")}
}

// Check fails if a container is damaged or truncated. A conversion alone would read the missing part of a
// truncated file as zeros.
func Check(ctx context.Context, format, name string) error {
	const onlyLeaks, notSupported = 3, 63 // exit statuses in qemu-img(1)
	name, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, "qemu-img", append([]string{"check"}, qemuInput(format, name)...)...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); err == nil || ok && (exit.ExitCode() == onlyLeaks || exit.ExitCode() == notSupported) {
		return checkLength(ctx, format, name)
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("cannot read the %s file, which may be incomplete or damaged: qemu-img check: %w: %s", format, err, first)
}

// checkLength fails if a container refers to data beyond its end. `qemu-img check` accepts an incomplete last
// cluster, and does not compare the length of qcow and vdi files at all.
func checkLength(ctx context.Context, format, name string) error {
	_, _, size, err := readEnds(name)
	if err != nil {
		return err
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "qemu-img", append([]string{"map", "--output=json"}, qemuInput(format, name)...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("cannot read the %s file, which may be incomplete or damaged: qemu-img map: %w: %s", format, err, strings.TrimSpace(stderr.String()))
	}
	var extents []struct {
		Data   bool   `json:"data"`
		Length int64  `json:"length"`
		Offset *int64 `json:"offset"` // in the file; absent for compressed data
	}
	if err := json.Unmarshal(out, &extents); err != nil {
		return fmt.Errorf("cannot parse the output of qemu-img map: %w", err)
	}
	want := size
	if format == "vhdx" { // qemu-img reports no offsets for it, and checks only whole sectors
		want = (size + sectorSize - 1) / sectorSize * sectorSize
	}
	for _, e := range extents {
		if e.Data && e.Offset != nil {
			want = max(want, *e.Offset+e.Length)
		}
	}
	if size < want {
		return fmt.Errorf("the %s file is incomplete: it has %d of at least %d bytes", format, size, want)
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
	args := slices.Concat([]string{"convert", "-p", "-O", toFormat}, qemuInput(fromFormat, from), []string{to})
	err = runConversion(exec.CommandContext(ctx, "qemu-img", args...), progress)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(to))
	}
	return nil
}

func runConversion(cmd *exec.Cmd, progress func(percent uint64)) error {
	var stderr strings.Builder
	cmd.Stderr = &stderr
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
		return fmt.Errorf("qemu-img convert failed: %w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return nil
}
