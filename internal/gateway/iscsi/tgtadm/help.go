package tgtadm

// Help is what tgtadm --help prints.
const Help = `Usage: tgtadm [OPTION]

tgtadm of Ashlar: the commands of tgt ` + Version + `, for a whole cluster. Targets persist
without a file, and every gateway serves them.

--lld iscsi --mode target --op new --tid ID --targetname NAME
    add a target, NAME as iqn.2026-01.com.example:disk1
--lld iscsi --mode target --op delete [--force] --tid ID
    delete a target; with --force also one that somebody uses
--lld iscsi --mode target --op show [--tid ID]
    show all targets, or what one offers in negotiation
--lld iscsi --mode target --op update --tid ID --name NAME --value VALUE
    change a value: state, nop_interval, MaxRecvDataSegmentLength, ...
--lld iscsi --mode target --op bind --tid ID --initiator-address ADDRESS
--lld iscsi --mode target --op bind --tid ID --initiator-name NAME
    let initiators log in: ALL, an address or a range; or by name. Where both
    were given an initiator must match both
--lld iscsi --mode target --op unbind --tid ID --initiator-address ADDRESS
--lld iscsi --mode target --op unbind --tid ID --initiator-name NAME
    take such a rule away
--lld iscsi --mode logicalunit --op new --tid ID --lun LUN --backing-store SOURCE
    add a logical unit: an image, POOL/IMAGE, or a file, VOLUME:/path
--lld iscsi --mode logicalunit --op update --tid ID --lun LUN --params KEY=VALUE,...
    change it: vendor_id, product_id, scsi_sn, readonly, online, ...
--lld iscsi --mode logicalunit --op delete --tid ID --lun LUN
    take it away; what is behind it stays
--lld iscsi --mode account --op new --user NAME --password -
    add an account; its secret is read from standard input. It may also stand
    in place of the dash, where everybody on this machine can read it
--lld iscsi --mode account --op delete --user NAME
--lld iscsi --mode account --op show
--lld iscsi --mode account --op bind --user NAME [--tid ID] [--outgoing]
--lld iscsi --mode account --op unbind --user NAME [--tid ID] [--outgoing]
    initiators prove to know it (CHAP), or with --outgoing the target does;
    without --tid for discovery
--lld iscsi --mode portal --op new|delete --param portal=ADDRESS[:PORT]
--lld iscsi --mode portal --op show
--lld iscsi --mode conn --op show [--tid ID]
--lld iscsi --mode conn --op delete --tid ID --sid SESSION --cid CONNECTION
--lld iscsi --mode target --op stat --tid ID
--lld iscsi --mode session --op stat --tid ID --sid SESSION
--lld iscsi --mode conn --op stat --tid ID --sid SESSION --cid CONNECTION

The cluster is that of ASHLAR_CLUSTER, or of /etc/ashlar/client.toml.

Exit statuses:
  0    done
  1    there is no such mode or operation
  22   refused; the message says why
  107  the cluster could not be reached

Examples:
  tgtadm --lld iscsi --mode target --op new --tid 1 -T iqn.2026-01.com.example:disk1
  tgtadm --lld iscsi --mode logicalunit --op new --tid 1 --lun 1 -b default/disk1

` + "`ashlar target`" + ` does the same and more; docs/operations/iscsi.md lists what differs
from tgt.
`
