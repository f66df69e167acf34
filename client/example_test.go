package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// An empty name selects the client file in $ASHLAR_CLUSTER, or /etc/ashlar/client.toml.
func ExampleDial() {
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

// Write a file and read it back.
func ExampleVolume() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		panic(err)
	}
	defer c.Close(ctx)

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

// A Volume is an fs.FS, so the functions of package io/fs work on it.
func ExampleVolume_walkDir() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		panic(err)
	}
	defer c.Close(ctx)

	v, err := c.Volume(ctx, "main")
	if err != nil {
		panic(err)
	}
	err = fs.WalkDir(v, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			fmt.Println(path)
		}
		return err
	})
	if err != nil {
		panic(err)
	}
}

// Write a file so that it survives a power loss.
func ExampleFile_Sync() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		panic(err)
	}
	defer c.Close(ctx)

	v, err := c.Volume(ctx, "main")
	if err != nil {
		panic(err)
	}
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

// Limit how long a call waits for the cluster, and test the kind of its error.
func ExampleVolume_WithContext() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		panic(err)
	}
	defer c.Close(ctx)

	v, err := c.Volume(ctx, "main")
	if err != nil {
		panic(err)
	}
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

// Create an image, write to it, and take a snapshot.
func ExampleImage() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		panic(err)
	}
	defer c.Close(ctx)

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
	data, err := io.ReadAll(io.NewSectionReader(disk, 510, 4))
	if err != nil {
		panic(err)
	}
	fmt.Println(string(data))
}

// Run a job on only one machine at a time, and stop it if the lock is lost.
func ExampleClient_Lock() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		panic(err)
	}
	defer c.Close(ctx)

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
