package wire

import (
	"reflect"
	"strings"
	"testing"
)

func TestAnOperationCarriesItsS3Client(t *testing.T) {
	m, got := &Operation{S3Client: &S3Client{"app", "192.0.2.1", "PutBucketVersioning"}, Body: &SetBucket{SetVersioning: true}}, new(Operation)
	b, err := Encode(nil, m)
	if err != nil || Decode(b, got) != nil || !reflect.DeepEqual(m, got) {
		t.Fatalf("got %+v, %v", got, err)
	}
	for n := range b {
		if Decode(b[:n], new(Operation)) == nil {
			t.Errorf("decoded from %d of %d bytes", n, len(b))
		}
	}
	if New(kindS3Client) != nil {
		t.Error("a message has the number that marks an S3 client")
	}
}

func TestAnACLNeverOverfillsTheHeaders(t *testing.T) {
	full := ObjectInfo{Headers: []Pair{{"", strings.Repeat("x", PairsBytesMax)}}}
	if full.SetPublic(true); full.Public() {
		t.Error("the headers exceed their limit")
	}
}
