//go:build integration

package smb

// restoredFromTheTrash deletes a folder and replaces a file over SMB. Both return with their times, DOS
// attributes, ACLs and alternate data streams.
func restoredFromTheTrash(s *site) {
	s.sh(`echo monday >old; echo tuesday >new
		smbclient //$N1/locks -c 'mkdir bin; mkdir bin/sub; put old bin/sub/report; put new bin/sub/report:note; setmode bin/sub/report +h; put old bin/doc; put new bin/doc.new'
		smbclient //$N1/locks -c 'put new bin:tag; put old binned; put new binned:note'
		smbcacls //$N1/locks bin/sub/report --add 'ACL:MYSERVER\bob:DENIED/0/R'
		describe() {
			smbclient //$N2/locks -c "allinfo $1; get $1 -" 2>/dev/null | grep -v 'altname\|access_time\|change_time'
			smbcacls //$N2/locks $1
		}
		describe bin/doc >doc.before
		describe bin/sub/report >report.before
		grep -q monday doc.before; grep -q :note: report.before

		ashlar fs rm main:/locks/bin/sub/report
		ashlar trash restore main:/locks/bin
		describe bin/sub/report | diff report.before -

		smbclient //$N1/locks -c 'rename bin/doc.new bin/doc -f'
		ashlar trash restore main:/locks/bin/doc --to /locks/bin/doc.old
		smbclient //$N1/locks -c 'deltree bin'
		[[ $(smbclient //$N2/locks -c 'ls bin') = *NO_SUCH_FILE* ]]
		ashlar trash restore main:/locks/bin
		describe bin/doc.old | diff doc.before -
		describe bin/sub/report | diff report.before -
		describe bin/doc | grep tuesday
		smbclient //$N2/locks -c 'get bin:tag -' | grep tuesday

		smbclient //$N1/locks -c 'del binned'
		ashlar trash restore main:/locks/binned
		smbclient //$N2/locks -c 'get binned:note -' | grep tuesday`)
}
