package command

import (
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/mount"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// LocateOnMount converts a path on a mounted volume to VOLUME:/path. It also returns the cluster that the
// mount names, if any. usage is the advice for a path in no volume.
func LocateOnMount(arg, usage string) (cluster, remote string, err error) {
	source, inside, ok, err := fusefs.Where(arg)
	if err != nil {
		return "", "", err
	}
	if !ok {
		return "", "", cmderr.Usagef("%q is not on a mounted Ashlar volume; %s", arg, usage)
	}
	cluster, volume, err := mount.SplitDevice(source)
	if err != nil {
		return "", "", cmderr.Usagef("cannot determine the volume of %q, because its mount was renamed to %q with -o fsname; write the path as VOLUME:/PATH", arg, source)
	}
	return cluster, volume + ":" + inside, nil
}
