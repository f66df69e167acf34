package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/test/released"
)

// images makes an image with snapshots and a clone, served by a target with a reservation.
func (c *making) images(ctx context.Context) error {
	raw, pass := filepath.Join(c.dir, "raw"), filepath.Join(c.dir, "pass")
	err := errors.Join(os.WriteFile(raw, text("image", 100_000), 0o644), os.Truncate(raw, 16<<20), os.WriteFile(pass, []byte(released.Secret), 0o600))
	if err != nil {
		return err
	}
	if err := c.commands(ctx,
		"image import "+raw+" disk1",
		"image snapshot create disk1@one",
		"image create disk2 --size 1GiB --block-size 4096",
		"target create "+released.Target+" --id 7 --lun default/disk1 --allow 127.0.0.0/8,"+released.Host+" --sessions 9",
		"target lun add 7 disk2 --lun 3 --read-only --vendor ACME --product disk --serial 12345 --iops 1000 --bandwidth 10MiB",
		"target account add user --secret-file "+pass,
		"target account bind user 7",
		"target create iqn.2026-01.com.example:other --lun default/disk1@one --offline",
		"target portal add 127.0.0.1:3299",
	); err != nil {
		return err
	}
	if err := cmp.Or(c.write(ctx, 100), c.reserve(ctx)); err != nil {
		return err
	}
	return c.commands(ctx,
		"image snapshot create disk1@two",
		"image clone disk1@one disk3",
	)
}

// write writes 8 logical blocks over iSCSI.
func (c *making) write(ctx context.Context, block byte) error {
	p, err := c.Initiator(1)
	if err != nil {
		return err
	}
	defer p.Close()
	_, err = p.Do(ctx, &iscsitest.Command{LUN: released.LUN, CDB: []byte{0x2a, 0, 0, 0, 0, block, 0, 0, 8, 0}, Out: text("iscsi", 4096)})
	return err
}

// reserve registers two keys and reserves the unit for who is
// registered (SPC-4 §6.16), to be kept through a loss of power.
func (c *making) reserve(ctx context.Context) error {
	for key := uint64(1); key <= 2; key++ {
		p, err := c.Initiator(byte(key))
		if err != nil {
			return err
		}
		defer p.Close()
		register := make([]byte, 24)
		binary.BigEndian.PutUint64(register[8:], key)
		register[20] = 1 // APTPL
		if _, err := p.Do(ctx, &iscsitest.Command{LUN: released.LUN, CDB: []byte{0x5f, 0, 0, 0, 0, 0, 0, 0, 24, 0}, Out: register}); err != nil {
			return err
		}
		if key == 1 {
			reserve := make([]byte, 24)
			binary.BigEndian.PutUint64(reserve, key)
			const exclusive = 6 // Exclusive Access, Registrants Only
			if _, err := p.Do(ctx, &iscsitest.Command{LUN: released.LUN, CDB: []byte{0x5f, 1, exclusive, 0, 0, 0, 0, 0, 24, 0}, Out: reserve}); err != nil {
				return err
			}
		}
	}
	return nil
}
