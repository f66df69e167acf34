package repository

import (
	"testing"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func newBuilder(t *testing.T) (*segmentBuilder, Identities) {
	key, err := age.GenerateX25519Identity()
	check(t, err)
	return &segmentBuilder{recipients: []age.Recipient{key.Recipient()}}, Identities{key}
}

func TestTheSegmentWithTheMostBlocksIsReadable(t *testing.T) {
	b, keys := newBuilder(t)
	data := make([]byte, blockTarget)
	for ino := ashlar.Inode(1); !b.full(dataTarget); ino++ {
		if b.progress.Bytes+blockTarget >= dataTarget { // the smallest records fill the index
			data = data[:1]
		}
		check(t, b.add(&stream.Record{Kind: stream.Data, Inode: ino, Size: uint64(len(data)), Data: data}))
	}
	s, stored, err := b.finish()
	check(t, err)
	index, err := decrypt("segment", stored[s.IndexOffset:], keys)
	check(t, err)
	blocks, err := decodeIndex("segment", index, func(*stream.Record, location) error { return nil })
	if t.Log(len(blocks), "blocks"); err != nil || s.invalid() {
		t.Errorf("the segment is %+v: %v", s, err)
	}
}

func TestASegmentWithTooManyBlocksIsRefused(t *testing.T) {
	b, _ := newBuilder(t)
	b.blocks = make([]block, blocksMax+1)
	if _, _, err := b.finish(); err == nil {
		t.Error("the segment has an index that no reader accepts")
	}
}
