package main

import (
	"context"
	"os"
	"path/filepath"
)

// limits stores user quotas, a directory with its own pool and the access settings of S3, if the release has them.
func (c *making) limits(ctx context.Context) error {
	if !c.has("pool assign") {
		return nil
	}
	local := filepath.Join(c.dir, "limited")
	if err := os.WriteFile(local, text("limited", 12345), 0o644); err != nil {
		return err
	}
	return c.commands(ctx,
		"volume create limited",
		"quota set limited:/ --user default --bytes 50GiB",
		"quota set limited:/ --group 2001 --inodes 4321",
		"pool create assigned --replicas 2",
		"fs mkdir limited:/accounts",
		"pool assign limited:/accounts assigned",
		"fs cp "+local+" limited:/accounts/file",
		"bucket create guarded limited:/guarded --acls --block-public-access BlockPublicPolicy",
		c.forced("bucket proxy set", "192.0.2.0/28"))
}

// provisioning stores a provisioning key and an image with limits, if the release has them.
func (c *making) provisioning(ctx context.Context) error {
	if !c.has("image limit") {
		return nil
	}
	return c.commands(ctx,
		"key create hypervisor --provision --images default --volume limited --output "+c.Key("hypervisor"),
		"image limit disk3 --iops 50000 --bandwidth 2GiB --burst 5s")
}
