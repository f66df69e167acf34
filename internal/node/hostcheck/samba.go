package hostcheck

import (
	"context"
	"errors"
	"os/exec"

	"github.com/ashlarfs/ashlar/internal/gateway/smb/samba"
)

// sambaChecks returns a check for gateways that may serve SMB.
func (h Host) sambaChecks() []Check {
	if h.Node == nil || h.Node.Gateway == nil || h.Node.Gateway.SMB != nil && !*h.Node.Gateway.SMB {
		return nil
	}
	return []Check{{"samba", "the version of Samba", func(ctx context.Context, f *Findings) {
		build, err := samba.Installed(ctx)
		judgeSamba(f, build, err)
	}}}
}

func judgeSamba(f *Findings, b samba.Build, err error) {
	supported := "install a release of Samba from " + samba.Oldest.String() + " to " + samba.Newest.String() + "; see docs/operations/update-samba.md"
	switch {
	case errors.Is(err, exec.ErrNotFound):
		f.Addf(Note, "if you need SMB, install the package ashlar-smb", "Samba is not installed, so this gateway cannot serve SMB")
	case err != nil:
		f.Addf(Warning, "complete the update of Samba's packages, or reinstall them", "cannot determine the version of Samba: %v", err)
	case b.CTDBSocket == "":
		f.Addf(Warning, "install a build of Samba with cluster support", "Samba %s was built without cluster support, so this gateway cannot serve SMB", b.Version)
	case b.Release.Before(samba.Oldest):
		f.Addf(Warning, supported, "Samba %s is older than the supported releases", b.Version)
	case samba.Newest.Before(b.Release):
		f.Addf(Warning, supported, "Samba %s is newer than the supported releases", b.Version)
	default:
		f.OKf("Samba %s", b.Version)
	}
}
