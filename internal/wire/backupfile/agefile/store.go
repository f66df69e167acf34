package agefile

import (
	"context"
	"errors"
	"io"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

// Dir returns the view of a directory that has its encrypted files, as they are stored.
func Dir(d backupfile.Dir) backupfile.Dir {
	d.Extension, d.ReadInfo = Extension, ReadInfo
	return d
}

// Store encrypts one backup on its way to another store, and can read that backup again. Writes and
// reads must be sequential, and each pass uses the context of its first piece.
type Store struct {
	backupfile.Store
	Keys []string
	Info wire.BackupInfo

	upload   *backupfile.Upload
	writer   io.WriteCloser
	identity age.Identity
	reader   io.Reader
}

func (s *Store) Write(ctx context.Context, id string, off uint64, data []byte, last bool) (err error) {
	if off == 0 {
		s.upload = &backupfile.Upload{Send: func(off uint64, data []byte, last bool) error { return s.Store.Write(ctx, id, off, data, last) }}
		if s.writer, s.identity, err = Encrypt(s.upload, s.Keys, s.Info); err != nil {
			return err
		}
	}
	if _, err := s.writer.Write(data); err != nil || !last {
		return err
	}
	if err := s.writer.Close(); err != nil {
		return err
	}
	return s.upload.Close()
}

// Size returns the size of the encrypted file after the last Write.
func (s *Store) Size() uint64 { return s.upload.Size() }

// Read implements backupfile.Store for the backup that was written.
func (s *Store) Read(ctx context.Context, id string, off uint64) (_ []byte, err error) {
	if off == 0 {
		if s.reader, err = age.Decrypt(backupfile.Open(ctx, s.Store, id, func(int) {}), s.identity); err != nil {
			return nil, err
		}
	}
	piece := make([]byte, pieceSize)
	n, err := s.reader.Read(piece)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return piece[:n], err
}

// pieceSize is the size of a chunk of age, in bytes.
const pieceSize = 64 << 10
