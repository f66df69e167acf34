// Package sdk has the code of docs/reference/go-sdk.md, as that page was in release 0.15.0.
// Do not adapt it to a change. Replace it when a release is made.
package sdk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

func connect() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := client.Dial(ctx, "")
	if err != nil {
		panic(err)
	}
	fmt.Println("connected to cluster", c.Cluster())

	// Close makes all writes durable, so check its error.
	if err := c.Close(ctx); err != nil {
		panic(err)
	}
}

func readAndWrite(ctx context.Context, c *client.Client) {
	v, err := c.Volume(ctx, "main")
	if err != nil {
		panic(err)
	}
	if err := v.MkdirAll("reports/2026", 0o755); err != nil {
		panic(err)
	}
	if err := v.WriteFile("reports/2026/q1.txt", []byte("all is well"), 0o644); err != nil {
		panic(err)
	}
	data, err := v.ReadFile("reports/2026/q1.txt")
	if err != nil {
		panic(err)
	}
	fmt.Println(string(data))
}

func makeDurable(v *client.Volume) {
	f, err := v.Create("orders.log")
	if err != nil {
		panic(err)
	}
	if _, err := f.WriteString("order 1 paid\n"); err != nil {
		panic(err)
	}
	if err := f.Sync(); err != nil {
		panic(err)
	}
	if err := f.Close(); err != nil {
		panic(err)
	}
}

func handleErrors(ctx context.Context, v *client.Volume) {
	limited, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	data, err := v.WithContext(limited).ReadFile("settings.json")
	switch {
	case errors.Is(err, ashlar.NotExist):
		fmt.Println("using the default settings")
	case err != nil:
		panic(err)
	default:
		fmt.Println(string(data))
	}
}

func useImage(ctx context.Context, c *client.Client) {
	if _, err := c.CreateImage(ctx, "default/disk1", client.CreateImage{Size: 1 << 30}); err != nil {
		panic(err)
	}
	image, err := c.OpenImage(ctx, "default/disk1", client.OpenImage{})
	if err != nil {
		panic(err)
	}
	defer image.Close(ctx)

	disk := image.IO(ctx) // an io.ReaderAt and io.WriterAt
	if _, err := disk.WriteAt([]byte("boot"), 510); err != nil {
		panic(err)
	}
	if err := image.Sync(ctx); err != nil {
		panic(err)
	}
	if err := c.SnapshotImage(ctx, "default/disk1@installed"); err != nil {
		panic(err)
	}
}

func acquireLock(ctx context.Context, c *client.Client) {
	lock, err := c.Lock(ctx, "backup", client.EX)
	if err != nil {
		panic(err)
	}
	job, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		select {
		case <-lock.Lost():
			stop()
		case <-job.Done():
		}
	}()

	fmt.Println("holding", lock.Name(), "in mode", lock.Mode()) // do the work here, using job as its context

	// Unlock fails if the lock was lost in the meantime.
	if err := lock.Unlock(ctx); err != nil {
		panic(err)
	}
}

func administer(ctx context.Context) {
	conn, err := admin.Connect("") // $ASHLAR_CLUSTER, or /etc/ashlar/client.toml
	if err != nil {
		panic(err)
	}
	defer conn.Close()

	err = conn.CreateVolume(ctx, "projects", admin.VolumeOptions{UID: 1000, GID: 1000})
	if err != nil && !errors.Is(err, ashlar.Exist) {
		panic(err)
	}
	err = admin.AddExports(ctx, conn, admin.Export{
		Volume: "projects",
		Rules:  []admin.ExportRule{{To: "10.0.0.0/8", Squash: admin.SquashRoot, UID: ashlar.Nobody, GID: ashlar.Nobody}},
	})
	if err != nil {
		panic(err)
	}
}

// The page's text names the following.

var _ fs.FS = (*client.Volume)(nil)

var _ = []error{
	ashlar.NotExist, ashlar.Exist, ashlar.Permission, ashlar.ReadOnly, ashlar.NoSpace, ashlar.Quota, ashlar.Busy,
	ashlar.NoSession, ashlar.Corrupt, ashlar.IO, ashlar.Timeout, ashlar.OutcomeUnknown,
}

var _ = []any{(*client.Volume).Sync, (*client.File).LockRange, (*admin.Conn).Status}

func connectWithLog(ctx context.Context) (*client.Client, error) {
	return client.DialConfig(ctx, client.Config{Logger: slog.Default()})
}

func unaligned(ctx context.Context, image *client.Image) (io.ReaderAt, io.WriterAt) {
	return image.IO(ctx), image.IO(ctx)
}
