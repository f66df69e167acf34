package admin_test

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// Create a volume and export it over NFS. Clients then run "mount GATEWAY:/projects DIR".
func Example() {
	ctx := context.Background()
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
	exports, _, err := admin.ReadExports(ctx, conn)
	if err != nil {
		panic(err)
	}
	for _, e := range exports {
		fmt.Println(e.Source(), "is exported as", e.Mount)
	}
}

func ExampleConn_Status() {
	conn, err := admin.Connect("")
	if err != nil {
		panic(err)
	}
	defer conn.Close()

	st, err := conn.Status(context.Background())
	if err != nil {
		panic(err)
	}
	fmt.Println("health:", st.Health)
	for _, p := range st.Problems {
		fmt.Printf("%s: %s\n", p.Severity, p.What)
	}
}

// Create a client file that can only read one volume.
func ExampleConn_CreateKey() {
	conn, err := admin.Connect("")
	if err != nil {
		panic(err)
	}
	defer conn.Close()

	key, file, err := conn.CreateKey(context.Background(), "web", admin.KeyOptions{Volumes: []string{"main"}, ReadOnly: true})
	if err != nil {
		panic(err)
	}
	if err := os.WriteFile("web.toml", file, 0o600); err != nil {
		panic(err)
	}
	fmt.Println(key.Name, "may read", key.Volumes)
}

// Serve an existing image over iSCSI to the initiators in one network.
func ExampleTargetStore_Change() {
	ctx := context.Background()
	conn, err := admin.Connect("")
	if err != nil {
		panic(err)
	}
	defer conn.Close()

	store, err := conn.TargetStore(ctx)
	if err != nil {
		panic(err)
	}
	err = store.Change(ctx, func(all *admin.Targets) error {
		_, err := all.Add(admin.Target{
			Name: "iqn.2026-01.com.example:disk1",
			ACL:  admin.ACL{Addresses: []string{"10.0.0.0/8"}},
			LUNs: []admin.LUN{{Number: 1, Source: "default/disk1"}},
		})
		return err
	})
	if err != nil {
		panic(err)
	}
}

// Move all data and clients off a node. This is the first step of decommissioning it.
func ExampleConn_DrainNode() {
	ctx := context.Background()
	conn, err := admin.Connect("")
	if err != nil {
		panic(err)
	}
	defer conn.Close()

	roles, err := conn.DrainNode(ctx, "n3")
	if err != nil {
		panic(err)
	}
	if roles.Gateway {
		if err := conn.WaitGatewayDrained(ctx, "n3"); err != nil {
			panic(err)
		}
	}
	if err := conn.WaitNodeDrained(ctx, "n3", nil); err != nil {
		panic(err)
	}
	fmt.Println("n3 is empty and can be stopped")
}

// Decommission a node. First drain it as in the example of Conn.DrainNode, and run
// "systemctl stop ashlar" on its machine.
func ExampleConn_RemoveNode() {
	ctx := context.Background()
	conn, err := admin.Connect("")
	if err != nil {
		panic(err)
	}
	defer conn.Close()

	// The leader needs a moment to notice that the node has stopped.
	_, err = conn.WaitStatus(ctx, func(st *report.Status) (bool, error) {
		n, err := admin.FindNode(admin.NodesOf(st, nil), "n3")
		return err == nil && (n.Chunkserver == nil || !n.Chunkserver.Alive), err
	})
	if err != nil {
		panic(err)
	}
	if _, err := conn.RemoveNode(ctx, "n3"); err != nil {
		panic(err)
	}
	// Prevent the machine from joining again.
	if _, err := conn.RevokeKey(ctx, "node:n3", false); err != nil {
		panic(err)
	}
	fmt.Println("n3 is removed")
}

// Serve a directory over S3, and create a key that can use only this bucket.
func ExampleConn_CreateBucket() {
	ctx := context.Background()
	conn, err := admin.Connect("")
	if err != nil {
		panic(err)
	}
	defer conn.Close()

	bucket, err := conn.CreateBucket(ctx, "backups", admin.BucketOptions{Volume: "main", Path: "/backups", Versioning: true})
	if err != nil {
		panic(err)
	}
	key := admin.S3Key{Name: "restic", Buckets: []string{bucket.Name}}
	secret, err := conn.CreateS3Key(ctx, &key, "")
	if err != nil {
		panic(err)
	}
	fmt.Printf("AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n", key.AccessKey, secret)
}
