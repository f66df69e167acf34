package tier

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAComparisonFailsIfThePrimaryCannotListItsChunks(t *testing.T) {
	primary := func(yield func(*chunkstore.ChunkUsage, error) bool) { yield(nil, ashlar.IO) }
	replica := func(yield func(*wire.ChunkStripe, error) bool) { yield(new(wire.ChunkStripe), nil) }
	if tasks, err := new(pass).compare(primary, replica); !errors.Is(err, ashlar.IO) || len(tasks) > 0 {
		t.Errorf("got the tasks %v and the error %v", tasks, err)
	}
}
