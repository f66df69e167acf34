package volumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Exports, shares and other configuration refer to a volume by its name. These checks keep another
// volume from inheriting them by accident.

const inheritHelp = "take over the exports, shares, S3 keys, schedules and backup jobs that still refer to the name"

// checkVolumeNameUnused refuses a name to which the configuration of an earlier volume refers.
// alternative tells the user how to take that configuration over.
func checkVolumeNameUnused(ctx context.Context, a *admin.Conn, name, alternative string) error {
	users, err := health.UsersOfVolumeName(ctx, a, name)
	if errors.Is(err, ashlar.Corrupt) {
		return cmderr.Hintf(err, "the damaged record may refer to the name %s; to use the name anyway, %s", name, alternative)
	}
	if err != nil || len(users) == 0 {
		return err
	}
	if _, err := a.Volume(ctx, name); !errors.Is(err, ashlar.NotExist) {
		return err // the masters refuse the name of an existing volume
	}
	return cmderr.Hintf(command.Failf(ashlar.Conflict, "a volume named %s would take over the configuration of an earlier volume: %s", name, strings.Join(users, ", ")),
		"remove that configuration or choose another name; to take it over, %s", alternative)
}

// volumeUsers describes the configuration and the hosts that lose a volume, unless its deletion is forced.
func volumeUsers(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, force bool) (e weakening.Effects) {
	if force {
		return nil
	}
	users, _ := health.UsersOfVolumeName(ctx, a, name) // a damaged record must not prevent the deletion
	for _, user := range users {
		e.Noticef("%s stops working", user)
	}
	hosts, _ := inuse.Effects(ctx, inv, inuse.Below(command.NewVolumePath(name, ".")), inuse.LUNFails)
	return append(e, hosts.WithoutNotices()...)
}

// warnOfVolumeNameUsers lists the configuration that refers to the name of a deleted or renamed volume.
func warnOfVolumeNameUsers(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string) {
	users, _ := health.UsersOfVolumeName(ctx, a, name) // the change has succeeded, and status reports them too
	if len(users) > 0 {
		fmt.Fprintf(inv.Err, "ashlar: warning: this configuration still refers to the name %s, and stops working: %s\n  next: change or remove it\n",
			name, ashlar.Printable(strings.Join(users, ", ")))
	}
}

// checkName is checkVolumeNameUnused for the commands that have --inherit.
func (o *volumeOptions) checkName(ctx context.Context, a *admin.Conn, name string) error {
	if o.inherit || name == "" {
		return nil
	}
	return checkVolumeNameUnused(ctx, a, name, "add --inherit")
}

// RestoreDeletedVolume restores a volume from the trash. Under its own name, it gets the configuration of that name.
func RestoreDeletedVolume(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, id uint64, to string) error {
	if to != "" && to != name {
		if err := checkVolumeNameUnused(ctx, a, to, "restore the volume first and rename it with --inherit"); err != nil {
			return err
		}
	}
	if err := a.RestoreVolumeByID(ctx, name, id, to); err != nil {
		return err
	}
	if users, err := health.UsersOfVolumeName(ctx, a, cmp.Or(to, name)); err != nil {
		fmt.Fprintln(inv.Err, "ashlar: warning: cannot check which exports and shares apply to the restored volume:", command.PrintableError(err))
	} else if len(users) > 0 {
		fmt.Fprintf(inv.Err, "ashlar: warning: this configuration applies to the restored volume: %s\n  next: if it was made for another volume with the same name, remove it\n",
			ashlar.Printable(strings.Join(users, ", ")))
	}
	return nil
}
