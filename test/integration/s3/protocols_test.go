//go:build integration

package s3

import (
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// awsFunction defines the command aws in a script.
const awsFunction = `aws() { "$CLIENT" --endpoint-url "$ENDPOINT" --ca-bundle "$CA" "$@"; }` + "\n"

func TestObjectsAreFilesInEveryProtocol(t *testing.T) {
	harness.Require(t, "ctdbd", "smbclient", "nfs-cp")
	s := startSite(t, map[string]string{"/var/lib/samba": "", "/var/cache/samba": "", "/etc/samba": ""})
	for _, m := range append(s.Nodes, s.Client) {
		s.check(m.Command(t.Context(), "sh", "-ec", "mkdir /var/log/samba /var/lib/samba/private; touch /etc/samba/smb.conf").Run())
	}
	s = s.with(t, "CLIENT="+s.tool("aws"), "ENDPOINT=http://"+s.addr.String()+":9000", "FILES="+s.mount()+"/files")
	s.sh(`
		mkdir -m 777 $FILES
		ashlar bucket create files main:/files
		ashlar export add main:/files --to ALL --any-port
		ashlar share add files main:/files --guest
		ashlar smb enable`)
	s.eventually("ashlar smb status --wait; smbclient -N //$ADDRESS/files -c ls; nfs-ls nfs://$ADDRESS/main/files")

	s.sh(awsFunction + `
		head -c 20M /dev/urandom >data
		aws s3 cp --no-progress data s3://files/dir/object
		cmp data $FILES/dir/object
		nfs-cat nfs://$ADDRESS/main/files/dir/object | cmp data
		smbclient -N //$ADDRESS/files -c 'get dir/object by-smb'
		cmp data by-smb`)
	s.sh(awsFunction + `
		cp data $FILES/mount
		nfs-cp data nfs://$ADDRESS/main/files/nfs
		smbclient -N //$ADDRESS/files -c 'put data smb'
		mv $FILES/dir $FILES/renamed
		aws s3 sync --no-progress s3://files copy
		find copy -type f | sort | diff - <(printf 'copy/%s\n' mount nfs renamed/object smb) || { ls -lR $FILES; aws s3 ls --recursive s3://files; false; }
		for f in mount nfs smb renamed/object; do cmp data copy/$f; done`)

	// A snapshot is readable in every file protocol, and is no part of a bucket.
	s.sh(`
		ashlar snapshot create main@first
		ashlar export add main:/ --to ALL --any-port --squash none --force
		ashlar bucket create whole main:/
		echo changed >$FILES/mount`)
	s.eventually("nfs-ls nfs://$ADDRESS/main/.snapshots/")
	s.sh(awsFunction + `
		version=$(readlink $FILES/../.snapshots/first)
		nfs-cat nfs://$ADDRESS/main/.snapshots/$version/files/mount | cmp data
		[[ $(nfs-cp data nfs://$ADDRESS/main/.snapshots/$version/files/new 2>&1) = *ROFS* ]]
		smbclient -N //$ADDRESS/files -c "get $version/mount previous"
		cmp data previous
		aws s3 ls --recursive s3://whole >listed
		[ "$(grep -c snapshots listed)" = 0 ]`)

	// The AWS CLI would refuse the download if the object had kept its checksum.
	s.sh(awsFunction + `
		echo first >note
		before=$(aws s3api put-object --bucket files --key note --body note --query ETag)
		echo second | tee -a note >>$FILES/note
		after=$(aws s3api get-object --bucket files --key note changed --query ETag)
		cmp note changed
		[ "$before" != "$after" ]
		aws s3 rm s3://files/note
		[ ! -e $FILES/note ]`)
}

func TestABucketHasItsOwnHostName(t *testing.T) {
	s := startSite(t, nil)
	s = s.with(t, "CLIENT="+s.tool("aws"), "ENDPOINT=https://s3.test:9443")
	s.check(os.WriteFile(s.Client.Own("/etc/resolv.conf"), []byte("nameserver "+s.addr.String()+"\n"), 0o644))
	s.sh("ashlar bucket create photos main:/photos; ashlar dns add s3.test --at $ADDRESS")
	s.eventually("curl -q -sS --max-time 5 --cacert $CA https://photos.s3.test:9443/")
	s.sh(awsFunction + `
		aws configure set default.s3.addressing_style virtual
		echo picture | aws s3 cp - s3://photos/2026/cat
		[ "$(ashlar fs cat main:/photos/2026/cat)" = picture ]
		url=$(aws s3 presign s3://photos/2026/cat)
		[[ $url = https://photos.s3.test:9443/2026/cat\?* ]]
		[ "$(curl -q -sS --cacert $CA "$url")" = picture ]`)
}
