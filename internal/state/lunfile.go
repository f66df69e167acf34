package state

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// A LUN names its file by a path, at which any user with write access to the directory can put another
// file. The documents lun-file/HASH bind each such path to the first file that a gateway has found there.

const lunFileDocuments = "lun-file/"

type lunFile struct {
	UUID string `json:"uuid"`
}

func lunFileDocument(source string) string {
	return fmt.Sprintf("%s%x", lunFileDocuments, sha256.Sum256([]byte(source)))
}

// BindLUNFile binds a VOLUME:/path to a file. It fails with ashlar.NotExist if the path is bound to another file.
func BindLUNFile(ctx context.Context, docs ashlar.DocumentStore, source, uuid string) error {
	return Edit(ctx, docs, lunFileDocument(source), func(f *lunFile, bound bool) error {
		if bound && f.UUID != uuid {
			return ashlar.E("open", ashlar.NotExist, source, errors.New("another file has replaced the file of the LUN; to serve the new file, remove all LUNs with this path and add them again"))
		}
		f.UUID = uuid
		return nil
	})
}

// UnbindLUNFiles deletes the bindings of all paths except those in use.
func UnbindLUNFiles(ctx context.Context, docs ashlar.DocumentStore, inUse []string) error {
	bindings, _, err := docs.Documents(ctx, lunFileDocuments)
	if err != nil || len(bindings) == 0 {
		return err
	}
	keep := map[string]bool{}
	for _, source := range inUse {
		keep[lunFileDocument(source)] = true
	}
	for _, d := range bindings {
		if keep[d.Name] {
			continue
		}
		if err := docs.PutDocuments(ctx, ashlar.Document{Name: d.Name, Version: d.Version}); err != nil && !errors.Is(err, ashlar.Conflict) {
			return err
		}
	}
	return nil
}
