package filescan

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/report"
)

// nameSteps is the number of records of one index that Names reads.
const nameSteps = 16384

// Names returns one current name for each of some files.
func Names(tx key.Tx, files []ashlar.Inode) (map[ashlar.Inode]report.FileName, error) {
	names := map[ashlar.Inode]report.FileName{}
	unnamed := func(ino ashlar.Inode) bool {
		return names[ino].Type == report.NameNone && !namespace.IsTrashed(tx, ino)
	}
	s := &fileScan{ns: &namespace.Op{Tx: tx, Name: "name files"}, dirs: map[ashlar.Inode]scannedDir{}}
	s.match = func(i *namespace.Inode) bool { return unnamed(i.Attr.Inode) }
	collect := func() {
		for _, f := range s.found {
			names[f.Inode.Attr.Inode] = f.Name
		}
		s.found = nil
	}
	for _, ino := range files {
		names[ino] = report.FileName{Type: report.NameNone}
		if err := s.visitInode(key.Inode(ino), nil); err != nil {
			return nil, err
		}
	}
	collect()
	// The phases after the inodes and hard links name S3 objects and images.
	for _, phase := range slices.Backward(scanPhases[2:]) {
		s.steps = nameSteps
		for from := []byte{}; from != nil && s.steps > 0 && slices.ContainsFunc(files, unnamed); collect() {
			var err error
			if from, err = s.batch(phase, from); err != nil {
				return nil, err
			}
		}
	}
	return names, nil
}
