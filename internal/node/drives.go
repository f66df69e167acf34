package node

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/node/drivewatch"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

// watchDrives publishes the identity and SMART state of the node's drives until ctx ends. A stop does
// not wait for it, because a dying drive can block it.
func (n *Node) watchDrives(ctx context.Context) {
	if n.chunkserver != nil {
		go drivewatch.Run(ctx, drivewatch.Config{
			Node: n.conf.Name, Disks: n.chunkserver.OpenDisks, Cluster: n.newConn("drives "), Report: n.reportEvent, Logger: n.log,
		})
	}
}

// locate returns the file system and the drives under a disk's directory, as far as they can be found.
func locate(dir string) (l chunkserver.Location) {
	m, err := drive.MountOf(dir)
	if err != nil {
		return l
	}
	l.FileSystem = m.Space()
	for _, d := range m.Drives() {
		l.Drives = append(l.Drives, d.Device)
	}
	return l
}
