package bucket

import "github.com/ashlarfs/ashlar"

// WithoutSweeps returns a view of b that releases no file, and its references to each file.
func (b *Bucket) WithoutSweeps() (*Bucket, map[ashlar.Inode]int) {
	s := &Session{
		store: b.s.store, id: b.s.id, expired: b.s.expired, ctx: b.s.ctx,
		open: map[ashlar.Inode]int{}, spares: map[spareKey]*spares{}, severalPools: map[string]bool{},
	}
	return s.Bucket(b.ref, b.cred), s.open
}
