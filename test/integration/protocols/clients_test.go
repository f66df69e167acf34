//go:build integration

package protocols

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/harness"
)

// A client stores numbered pieces of data through one protocol.
type client struct {
	name string
	// write returns nil when piece i is acknowledged.
	write func(ctx context.Context, i int, data []byte) error
	// read returns the first n pieces, without using a cache on the client machine.
	read func(ctx context.Context, n int) ([]byte, error)
	// reconnects is set if the loss of a gateway may fail a write, which the application then repeats.
	reconnects bool

	acknowledged int // the number of pieces
}

// credentials are the logins of the clients.
type credentials struct {
	smb                  string // options of smbclient
	iscsi                string // USER%SECRET@, or empty
	accessKey, secretKey string
}

// script returns the start of a script that defines $SMB_LOGIN and the function s3.
func (c credentials) script() string {
	return fmt.Sprintf("SMB_LOGIN='%s'; s3() { curl -q -fsS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u '%s:%s' -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \"$@\"; }; ",
		c.smb, c.accessKey, c.secretKey)
}

// configure sets up every protocol. Only S3 needs a login, whose key gets further flags.
func (s *site) configure(keyFlags string) credentials {
	mount := s.mount()
	s.sh(`mkdir -m 777 ` + mount + `/{nfs,smb,s3}; sync ` + mount + `
		ashlar address add $ADDRESS/24 --interface eth0
		ashlar share add smb main:/smb --guest
		ashlar smb enable
		ashlar export add main:/nfs --to ALL --any-port
		ashlar bucket create pieces main:/s3
		ashlar image create iscsi --size 4GiB
		ashlar image create nbd --size 4GiB
		ashlar target create $TARGET --lun default/iscsi --allow ALL`)
	var key struct {
		Access string `json:"access_key"`
		Secret string `json:"secret_key"`
	}
	s.check(json.Unmarshal(s.sh("ashlar key create clients --s3 --bucket pieces -json "+keyFlags), &key))
	return credentials{smb: "-N", accessKey: key.Access, secretKey: key.Secret}
}

// connect waits until every protocol is served.
func (s *site) connect(login credentials) []*client {
	s.serve("nbd", "ashlar nbd serve --socket nbd.sock nbd "+s.nbdFlags)
	curl, smb, iscsi := login.script()+"s3 ", "smbclient "+login.smb+" //$ADDRESS/smb ", "iscsi://"+login.iscsi+"$ADDRESS/$TARGET/1"
	const (
		s3  = "http://$ADDRESS:9000/pieces/"
		nbd = "'nbd+unix:///nbd?socket=nbd.sock'"
	)
	for _, ready := range []string{
		"ashlar smb status --wait; [ $(ashlar smb status | grep -c ' serves') = 3 ]",
		smb + "-c ls", curl + s3, "qemu-img info -f raw " + iscsi, "qemu-img info -f raw " + nbd,
	} {
		s.eventually(ready)
	}
	return []*client{
		s.fuseClient(s.mount()),
		s.nfsClient(),
		s.scriptClient("SMB", true, smb+`-c "put $FILE $N"`, `for i in $(seq 0 $((N-1))); do gets+="get $i -;"; done; `+smb+`-E -c "$gets"`),
		s.scriptClient("S3", true, curl+"-T $FILE "+s3+"$N", curl+s3+"[0-$((N-1))]"),
		s.blockClient("iSCSI", true, iscsi),
		s.blockClient("NBD", false, nbd),
	}
}

func (s *site) fuseClient(mount string) *client {
	f, err := os.OpenFile(filepath.Join(mount, "pieces"), os.O_RDWR|os.O_CREATE, 0o666)
	s.check(err)
	s.Cleanup(func() { s.check(f.Close()) })
	return &client{
		name: "FUSE",
		write: func(_ context.Context, i int, data []byte) error {
			_, err := f.WriteAt(data, int64(i)*pieceSize)
			return errors.Join(err, f.Sync())
		},
		read: func(context.Context, int) ([]byte, error) { return os.ReadFile(filepath.Join(s.mount(), "pieces")) },
	}
}

func (s *site) nfsClient() *client {
	config := nfstest.Config{Name: "writer", Path: "/main/nfs", Dial: func(ctx context.Context) (conn net.Conn, err error) {
		err = s.Client.Inside(func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", s.addr.String()+":2049")
			return err
		})
		return conn, err
	}}
	var c *nfstest.Client
	harness.EventuallySucceeds(s, "the export is mounted", func() (err error) {
		c, err = nfstest.Mount(s.Context(), config)
		return err
	})
	f, err := c.Open(s.Context(), c.Root(), "pieces", nfstest.How{Create: nfstest.Unchecked})
	s.check(err)
	return &client{
		name: "NFS",
		write: func(ctx context.Context, i int, data []byte) error {
			return errors.Join(f.WriteAt(ctx, data, uint64(i)*pieceSize), f.Sync(ctx))
		},
		read: func(ctx context.Context, n int) ([]byte, error) {
			data := make([]byte, n*pieceSize)
			size, err := f.ReadAt(ctx, data, 0)
			return data[:size], err
		},
	}
}

func (s *site) blockClient(name string, reconnects bool, url string) *client {
	return s.scriptClient(name, reconnects,
		`qemu-io -f raw -c "write -s $FILE $((N*SIZE)) $SIZE" -c flush `+url,
		`qemu-img dd -f raw bs=$SIZE count=$N if=`+url+` of=$FILE; cat $FILE`)
}

// scriptClient returns a client that runs two scripts. The script write stores $FILE as piece $N.
// The script read prints the first $N pieces.
func (s *site) scriptClient(name string, reconnects bool, write, read string) *client {
	run := func(ctx context.Context, n int, script string) ([]byte, error) {
		return s.run(ctx, fmt.Sprintf("FILE=%s N=%d; %s", name, n, script))
	}
	return &client{
		name: name, reconnects: reconnects,
		write: func(ctx context.Context, i int, data []byte) error {
			if err := os.WriteFile(filepath.Join(s.Client.Dir, name), data, 0o644); err != nil {
				return err
			}
			_, err := run(ctx, i, write)
			return err
		},
		read: func(ctx context.Context, n int) ([]byte, error) { return run(ctx, n, read) },
	}
}
