package backupfile

import (
	"context"
	"encoding/hex"
	"io"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// PieceTimeout is how long a store may take for one request.
const PieceTimeout = 30 * time.Second

// Store is a place that holds backup files.
type Store interface {
	// Write appends a piece to a file. Offset 0 begins the file, and the last piece makes it durable and visible.
	Write(ctx context.Context, id string, off uint64, data []byte, last bool) error
	// Read returns a piece of a file, or no bytes at its end.
	Read(ctx context.Context, id string, off uint64) ([]byte, error)
	// Remove removes a file, complete or not. A missing file is no error.
	Remove(ctx context.Context, id string) error
}

// Caller sends a request to a node.
type Caller func(ctx context.Context, addr string, req, reply wire.Message) error

// Disk is the Store on a data disk of a chunkserver.
type Disk struct {
	Call Caller
	Addr string
	UUID wire.UUID
}

// DiskOf returns the store that holds a copy. ok is false if the copy is not on a data disk.
func DiskOf(call Caller, c report.MetadataCopy) (d Disk, ok bool) {
	uuid, err := hex.DecodeString(c.Disk)
	if err != nil || len(uuid) != len(d.UUID) {
		return d, false
	}
	return Disk{call, c.Addr, wire.UUID(uuid)}, true
}

func (d Disk) call(ctx context.Context, req, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, PieceTimeout)
	defer cancel()
	return d.Call(ctx, d.Addr, req, reply)
}

func (d Disk) Write(ctx context.Context, id string, off uint64, data []byte, last bool) error {
	return d.call(ctx, &wire.WriteBackupFile{BackupAt: wire.BackupAt{Disk: d.UUID, ID: id}, Off: off, Data: data, Last: last}, &wire.Empty{})
}

func (d Disk) Read(ctx context.Context, id string, off uint64) ([]byte, error) {
	var reply wire.BackupData
	if err := d.call(ctx, &wire.ReadBackupFile{BackupAt: wire.BackupAt{Disk: d.UUID, ID: id}, Off: off}, &reply); err != nil {
		return nil, err
	}
	return reply.Data, nil
}

func (d Disk) Remove(ctx context.Context, id string) error {
	return d.call(ctx, &wire.RemoveBackupFile{BackupAt: wire.BackupAt{Disk: d.UUID, ID: id}}, &wire.Empty{})
}

// Open returns the bytes of a file in a store. progress receives the size of each piece that was read.
func Open(ctx context.Context, s Store, id string, progress func(n int)) io.Reader {
	return &download{next: func(off uint64) ([]byte, error) {
		piece, err := s.Read(ctx, id, off)
		progress(len(piece))
		return piece, err
	}}
}

type download struct {
	next  func(off uint64) ([]byte, error)
	off   uint64
	piece []byte
}

func (d *download) Read(p []byte) (int, error) {
	if len(d.piece) == 0 {
		piece, err := d.next(d.off)
		if err != nil {
			return 0, err
		}
		if len(piece) == 0 {
			return 0, io.EOF
		}
		d.piece, d.off = piece, d.off+uint64(len(piece))
	}
	n := copy(p, d.piece)
	d.piece = d.piece[n:]
	return n, nil
}

// Upload is an io.WriteCloser that cuts a file into the pieces of Store.Write.
type Upload struct {
	// Send stores a piece. It may keep the data.
	Send func(off uint64, data []byte, last bool) error

	off   uint64
	piece []byte
}

func (u *Upload) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if len(u.piece) == wire.BackupPieceMax {
			if err := u.send(false); err != nil {
				return 0, err
			}
		}
		n := min(len(rest), wire.BackupPieceMax-len(u.piece))
		u.piece, rest = append(u.piece, rest[:n]...), rest[n:]
	}
	return len(p), nil
}

// Close sends the last piece.
func (u *Upload) Close() error { return u.send(true) }

// Size returns the number of bytes that were sent.
func (u *Upload) Size() uint64 { return u.off }

func (u *Upload) send(last bool) error {
	off, piece := u.off, u.piece
	u.off, u.piece = off+uint64(len(piece)), nil
	return u.Send(off, piece, last)
}
