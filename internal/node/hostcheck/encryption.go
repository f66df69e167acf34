package hostcheck

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/report"
)

func (h Host) checkEncryption(_ context.Context, f *Findings) {
	if h.Node == nil {
		return
	}
	m := encryption.ThisMachine()
	settings, _ := encryption.StoredSettings(h.Node.Data) // the check of the directory reports its faults
	judgeEncryption(f, m.Locations(h.Node), settings.Required, m.RootIsPlain())
}

// judgeEncryption objects to unencrypted locations only on a node that is meant to be encrypted.
func judgeEncryption(f *Findings, all []report.StorageLocation, required, rootIsPlain bool) {
	if !required && !slices.ContainsFunc(all, func(l report.StorageLocation) bool {
		return l.State == report.LocationEncrypted || l.State == report.LocationLocked
	}) {
		f.OKf("this node does not use encryption at rest")
		return
	}
	for _, l := range all {
		l.Node = ""
		switch {
		case l.State == report.LocationEncrypted:
			f.OKf("%v", l)
		case l.State == report.LocationLocked:
			f.Addf(Error, encryption.UnlockAdvice, "%v", l)
		case required:
			f.Addf(Error, "put it on LUKS, or run `ashlar encryption require off --force`", "the cluster requires encryption at rest, but %v", l)
		default:
			f.Addf(Warning, "to protect all of this node's data, put it on LUKS too", "%v", l)
		}
	}
	if rootIsPlain {
		f.Addf(Warning, "encrypt it too, or wipe the system disk before you dispose of it",
			"the root file system is not encrypted, and its logs and temporary files can contain file names and data")
	}
}
