package fusefs

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file"
)

func TestAFileHasOneCacheMode(t *testing.T) {
	const reader, writer, updater, appender = file.Read, file.Write, file.Read | file.Write, file.Write | file.Append
	kinds := []file.Flags{reader, writer, updater, appender, appender | file.Read}
	for _, a := range kinds {
		for _, b := range kinds {
			for _, c := range kinds {
				var files openInodes
				claimed := []file.Flags{files.claim(7, a, false), files.claim(7, b, false)}
				files.release(7, claimed[0])
				claimed = append(claimed[1:], files.claim(7, c, false))
				if o := files.m[7]; o.cachedReaders > 0 && o.directWriters > 0 {
					t.Errorf("opening %b, %b and %b mixes the modes: %+v", a, b, c, o)
				}
				for _, flags := range claimed {
					files.release(7, flags)
				}
				if len(files.m) != 0 {
					t.Errorf("a closed file is remembered: %+v", files.m[7])
				}
			}
		}
	}
	if flags := new(openInodes).claim(7, appender, false); flags&file.Direct == 0 {
		t.Error("an appender uses the cache although no reader does")
	}
}
