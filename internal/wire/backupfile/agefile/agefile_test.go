package agefile

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

var info = wire.BackupInfo{Cluster: [16]byte{1}, History: 2, Index: 3, Time: 4}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestAStoredBackupIsAnAgeFileThatListsWithoutAKey(t *testing.T) {
	classic, err1 := age.GenerateX25519Identity()
	hybrid, err2 := age.GenerateHybridIdentity()
	must(t, err1, err2)
	keys := map[string]age.Identity{classic.Recipient().String(): classic, hybrid.Recipient().String(): hybrid}
	if _, err := CleanKeys([]string{classic.Recipient().String(), hybrid.Recipient().String()}); err == nil {
		t.Error("keys that age cannot combine are accepted")
	}
	id, content := backupfile.ID(info), bytes.Repeat([]byte("marker"), wire.BackupPieceMax/2)
	for public, private := range keys {
		dir := Dir(backupfile.Dir{FS: vfs.OS, Path: t.TempDir(), Fits: func(uint64) bool { return true }})
		s := &Store{Store: dir, Keys: []string{public}, Info: info}
		upload := &backupfile.Upload{Send: func(off uint64, data []byte, last bool) error { return s.Write(t.Context(), id, off, data, last) }}
		_, err := upload.Write(content)
		must(t, err, upload.Close())
		if files, err := dir.List(); err != nil || len(files) != 1 || files[0] != (wire.BackupFile{ID: id, Size: s.Size(), Info: info}) {
			t.Fatalf("the directory has %+v: %v", files, err)
		}
		if back, err := io.ReadAll(backupfile.Open(t.Context(), s, id, func(int) {})); err != nil || !bytes.Equal(back, content) {
			t.Errorf("the store returns %d other bytes: %v", len(back), err)
		}
		name := filepath.Join(dir.Path, id+backupfile.Suffix+Extension)
		file, err := os.ReadFile(name)
		must(t, err)
		plain, err := age.Decrypt(bytes.NewReader(file), private)
		must(t, err)
		if back, err := io.ReadAll(plain); err != nil || !bytes.Equal(back, content) || bytes.Contains(file, []byte("marker")) {
			t.Errorf("the file is not the encrypted content: %v", err)
		}
		file[len(file)/2]++
		must(t, os.WriteFile(name, file, 0o600))
		if _, err := io.ReadAll(backupfile.Open(t.Context(), s, id, func(int) {})); err == nil {
			t.Error("a damaged file can be read")
		}
	}
}

func FuzzOnlyAnIntactFileDecrypts(f *testing.F) {
	key, err := age.ParseX25519Identity("AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX")
	must(f, err)
	var file bytes.Buffer
	w, _, err := Encrypt(&file, []string{key.Recipient().String()}, info)
	must(f, err)
	_, err = io.WriteString(w, "content")
	must(f, err, w.Close())
	f.Add(file.Bytes())
	f.Add(file.Bytes()[:file.Len()-1])
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		described, _ := ReadInfo(bytes.NewReader(b))
		if plain, err := Decrypt(bytes.NewReader(b), int64(len(b)), []age.Identity{key}); err == nil {
			if content, err := io.ReadAll(plain); err == nil && (string(content) != "content" || described != info) {
				t.Errorf("got %q of %+v", content, described)
			}
		}
	})
}
