package tgtadm

// Help is what tgtadm --help prints.
const Help = `Usage: tgtadm [OPTION]

Ashlar's tgtadm accepts most commands of tgt ` + Version + `. Targets are stored in the
cluster, and every gateway serves them.

--lld iscsi --mode target --op new --tid ID --targetname NAME
    create a target with a name such as iqn.2026-01.com.example:disk1
--lld iscsi --mode target --op delete [--force] --tid ID
    delete a target; --force deletes it even if it is in use
--lld iscsi --mode target --op show [--tid ID]
    show all targets, or the negotiation parameters of one target
--lld iscsi --mode target --op update --tid ID --name NAME --value VALUE
    change a parameter: state, nop_interval, MaxRecvDataSegmentLength, ...
--lld iscsi --mode target --op bind --tid ID --initiator-address ADDRESS
--lld iscsi --mode target --op bind --tid ID --initiator-name NAME
    allow logins by address (ALL, an address or a network) or by initiator name.
    If a target has both kinds of rule, an initiator must match one of each
--lld iscsi --mode target --op unbind --tid ID --initiator-address ADDRESS
--lld iscsi --mode target --op unbind --tid ID --initiator-name NAME
    remove an access rule
--lld iscsi --mode logicalunit --op new --tid ID --lun LUN --backing-store SOURCE
    add a logical unit backed by an image (POOL/IMAGE) or a file (VOLUME:/path)
--lld iscsi --mode logicalunit --op update --tid ID --lun LUN --params KEY=VALUE,...
    change a logical unit: vendor_id, product_id, scsi_sn, readonly, online, ...
--lld iscsi --mode logicalunit --op delete --tid ID --lun LUN
    remove a logical unit; its image or file is kept
--lld iscsi --mode account --op new --user NAME --password -
    create a CHAP account and read its secret from standard input. You can give
    the secret instead of the dash, but all users of this machine can then see it
--lld iscsi --mode account --op delete --user NAME
--lld iscsi --mode account --op show
--lld iscsi --mode account --op bind --user NAME [--tid ID] [--outgoing]
--lld iscsi --mode account --op unbind --user NAME [--tid ID] [--outgoing]
    bind or unbind a CHAP account. With --outgoing, the target uses the account to
    authenticate itself (mutual CHAP). Without --tid, it applies to discovery
--lld iscsi --mode portal --op new|delete --param portal=ADDRESS[:PORT]
--lld iscsi --mode portal --op show
--lld iscsi --mode conn --op show [--tid ID]
--lld iscsi --mode conn --op delete --tid ID --sid SESSION --cid CONNECTION
--lld iscsi --mode target --op stat --tid ID
--lld iscsi --mode session --op stat --tid ID --sid SESSION
--lld iscsi --mode conn --op stat --tid ID --sid SESSION --cid CONNECTION

ASHLAR_CLUSTER selects the cluster. The default is /etc/ashlar/client.toml.

Exit statuses:
  0    success
  1    unknown mode or operation
  22   the request was refused; the message gives the reason
  107  the cluster was unreachable, or the operation timed out

Examples:
  tgtadm --lld iscsi --mode target --op new --tid 1 -T iqn.2026-01.com.example:disk1
  tgtadm --lld iscsi --mode logicalunit --op new --tid 1 --lun 1 -b default/disk1

` + "`ashlar target`" + ` offers further operations. For the differences from tgt,
see docs/operations/iscsi.md.
`
