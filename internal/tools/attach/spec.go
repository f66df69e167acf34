package attach

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd/nbdimage"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	// socketPathMax is the length of sockaddr_un.sun_path without its terminator.
	socketPathMax = 107
	// clusterTimeout bounds a few requests, including a leader election.
	clusterTimeout = 15 * time.Second
	// bootWait is the time after a boot during which Attach waits for the cluster. A hypervisor starts its
	// guests only once, and after a power cut it can be faster than the nodes. One deadline for all guests
	// keeps a missing cluster from blocking the hypervisor again for each of them.
	bootWait = 15 * time.Minute
	// gatewayPrefix begins the client name of an iSCSI gateway.
	gatewayPrefix = "gateway "
)

// Options describe a requested attachment.
type Options struct {
	Image    string `json:"image"`
	Socket   string `json:"socket"` // empty for the default
	ReadOnly bool   `json:"read_only"`
	UID      int    `json:"uid"`     // the owner of the socket
	Cluster  string `json:"cluster"` // as for --cluster
	// WriteThrough makes each write durable before it is acknowledged.
	WriteThrough bool `json:"write_through,omitempty"`
	// Unused makes Attach fail with ashlar.Busy if the image has an owner.
	Unused bool `json:"-"`
	// OnBootWait is called with the remaining time if Attach waits longer than usual after a boot.
	OnBootWait func(time.Duration) `json:"-"`
}

// spec is all that a server needs to start. It does not depend on the environment or working directory.
type spec struct {
	Options
	SecretFile string `json:"secret_file,omitempty"`
	Pool       string `json:"pool"`
	UUID       string `json:"uuid"`
	// Credentials is a hash of the client's key. It shows that a server was started with another key.
	Credentials string `json:"credentials,omitempty"`
}

// newSpec completes the options, except for the image's identity.
func (h *Host) newSpec(o Options) (*spec, error) {
	if strings.Contains(o.Image, ":") {
		return nil, cmderr.Hintf(cmderr.Usagef("cannot attach %s: only images and their snapshots can be attached", o.Image), "serve a file with `ashlar nbd serve`")
	}
	conf, err := config.FindClient(o.Cluster, os.LookupEnv)
	if err != nil {
		return nil, err
	}
	s := &spec{Options: o, SecretFile: os.Getenv(config.EnvSecretFile)}
	s.Image = admin.FullSource(o.Image)
	s.Socket = cmp.Or(o.Socket, filepath.Join(h.dir, s.Image+".sock"))
	for _, path := range []*string{&s.Socket, &s.SecretFile, &conf.File} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	s.Cluster = cmp.Or(conf.File, o.Cluster, os.Getenv(config.EnvCluster), config.DefaultClientFile)
	if len(s.Socket) > socketPathMax {
		return nil, cmderr.Hintf(cmderr.Usagef("the socket path %s is longer than %d bytes", s.Socket, socketPathMax), "choose a shorter path with --socket")
	}
	return s, nil
}

// dial connects with the current content of the client file, and sets s.Credentials.
func (s *spec) dial(ctx context.Context) (*client.Client, error) {
	c, err := config.LoadClient(s.Cluster, s.SecretFile)
	if err != nil {
		return nil, err
	}
	s.Credentials = fmt.Sprintf("%.8x", sha256.Sum256(c.Key))
	return client.DialConfig(ctx, client.Config{Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret, Key: c.Key, NodeFile: c.NodeFile, File: c.File})
}

// bootWaitLeft returns the rest of bootWait. A hypervisor starts no guests from a private directory at boot.
func (h *Host) bootWaitLeft() time.Duration {
	var uptime unix.Timespec
	if h.dir != DefaultDir || unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) != nil {
		return 0
	}
	return max(0, bootWait-time.Duration(uptime.Nano()))
}

// identify looks the image up, and checks that the cluster and the image's owner support handovers.
// It waits for the cluster for clusterTimeout plus extra.
func (s *spec) identify(ctx context.Context, extra time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout+extra)
	defer cancel()
	if extra > 0 && s.OnBootWait != nil {
		defer time.AfterFunc(clusterTimeout, func() { s.OnBootWait(extra) }).Stop()
	}
	c, err := s.dial(ctx)
	if err != nil {
		return err
	}
	image, err := c.OpenImage(ctx, s.Image, client.OpenImage{ReadOnly: true})
	if err == nil {
		id, snapshot := nbdimage.Identify(c, s.Image, image)
		s.Pool, s.UUID, s.ReadOnly = id.Pool, id.UUID, s.ReadOnly || snapshot
		_, err = image.NewTicket(ctx)
	}
	if err == nil && !s.ReadOnly {
		err = s.checkOwner(ctx, c)
	}
	return errors.Join(err, c.Close(ctx))
}

// checkOwner fails if an iSCSI gateway owns the image, because a gateway never hands an image over.
// With Unused, it fails for every owner.
func (s *spec) checkOwner(ctx context.Context, c *client.Client) error {
	if s.Unused { // every key that may write can try the lock
		image, err := c.OpenImage(ctx, s.Image, client.OpenImage{UUID: s.UUID})
		if err != nil {
			return err
		}
		return image.Close(ctx)
	}
	owner, _ := c.ImageOwner(ctx, s.UUID) // some keys may not see the owner
	if !strings.HasPrefix(owner, gatewayPrefix) {
		return nil
	}
	return cmderr.Hintf(ashlar.E("attach", ashlar.Busy, s.Image, fmt.Errorf("%s serves the image over iSCSI, so writes would fail", owner)),
		"add --read-only, or first stop serving the image with `ashlar target lun remove` or `ashlar target published remove`")
}

// checkCluster fails if a new server could not connect.
func (s *spec) checkCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	c, err := s.dial(ctx)
	if err != nil {
		return fmt.Errorf("the server of %s was not restarted: %w", s.Image, err)
	}
	return c.Close(ctx)
}

// sameExport reports whether clients would see no difference between the servers of two specs.
func (s *spec) sameExport(t *spec) bool {
	return s.UUID == t.UUID && s.Image == t.Image && s.ReadOnly == t.ReadOnly && s.WriteThrough == t.WriteThrough && s.UID == t.UID
}

// spec returns nil if the slot has no attachment.
func (s slot) spec() (found *spec, err error) {
	err = readJSON(s.path(specFile), &found)
	return found, err
}
