//go:build !linux

package command

// LocateOnMount fails, because only Linux can mount a volume.
func LocateOnMount(arg, _ string) (cluster, remote string, err error) {
	_, err = NeedVolumePath(arg)
	return "", "", err
}
