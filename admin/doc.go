// Package admin administers an Ashlar cluster from a Go program. The ashlar command uses it too.
// To read and write files and images, use package [github.com/ashlarfs/ashlar/client].
//
// # Connecting
//
// [Connect] reads a client file and returns a [Conn]. Changes require the cluster's secret, root on
// a node, or a key from "ashlar key create NAME --admin".
//
//	conn, err := admin.Connect("/etc/ashlar/client.toml")
//	if err != nil {
//		return err
//	}
//	defer conn.Close()
//	err = conn.CreateVolume(ctx, "projects", admin.VolumeOptions{})
//
// # Storage, nodes and keys
//
// The masters manage these objects, and the methods of Conn change them:
//
//   - Health: [Conn.Status], [Conn.Summary], [Conn.Explain], [Conn.Events], [Conn.Locks].
//   - Volumes and pools: [Conn.CreateVolume], [Conn.CreatePool], [Conn.PauseRepair].
//   - Erasure coding: [Conn.SetTier], [Conn.FlushTier], [Conn.RemoveTier], [FindTier].
//   - Nodes: [Conn.Nodes], [Conn.JoinToken], [Conn.AddMaster], [Conn.DrainNode], [Conn.RemoveNode],
//     [Conn.ForceQuorum].
//   - Disks: [Conn.DrainDisk], [Conn.RemoveDisk], [Conn.StartScrub], [Conn.SetScrub].
//   - Lost data: [Conn.FindFiles], [Conn.PlanLoss], [Conn.AcceptLoss], [Conn.LostFiles].
//   - Authentication: [Conn.CreateKey], [Conn.RevokeKey], [Conn.Trust].
//
// # Gateway configuration
//
// The masters store the configuration of the gateways as documents. Every gateway watches them and
// applies a change shortly after the call has returned. The functions that edit the configuration
// take an [ashlar.DocumentStore]. Pass the Conn.
//
//   - NFS: [AddExports], [ReadExports], [RemoveExport], [SetKeytab], [PutPrincipal].
//   - SMB: [AddShares], [ReadShares], [RemoveShare], [ChangeSMBServer], [PutSMBUser], [GrantSMBPrivileges].
//   - S3: [Conn.CreateBucket], [Conn.Buckets], [ChangeBucket], [Conn.CreateS3Key], [ReadS3Keys].
//   - iSCSI: [Conn.TargetStore], [TargetStore.Change], [Conn.AwaitTargets], [Conn.PublishImage].
//   - Floating addresses (virtual IPs) and DNS: [Conn.AddAddress], [ReadAddresses], [PutZone].
//
// # Errors
//
// Errors carry an [ashlar.Kind]. Test for one with errors.Is(err, ashlar.NotExist). A change that
// fails with [ashlar.Timeout] may or may not have taken effect. [Hint] returns advice for the user.
package admin
