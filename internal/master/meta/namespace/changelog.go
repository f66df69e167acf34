package namespace

import (
	"strconv"

	"github.com/ashlarfs/ashlar"
)

// LogLine builds an operation's line for the change log. It avoids package fmt, because every change has a line.
type LogLine struct {
	buf []byte
	off bool // a client keeps no log
}

// Log appends words to the operation's line for the change log.
func (o *Op) Log(words string) *LogLine { return o.line.Text(words) }

// Text appends words.
func (l *LogLine) Text(words string) *LogLine {
	if l.off {
		return l
	}
	if n := len(l.buf); n > 0 && l.buf[n-1] != '\n' {
		l.buf = append(l.buf, ' ')
	}
	l.buf = append(l.buf, words...)
	return l
}

// Number appends a number.
func (l *LogLine) Number(n uint64) *LogLine {
	if !l.off {
		l.buf = strconv.AppendUint(append(l.buf, ' '), n, 10)
	}
	return l
}

// Inode appends an inode number without its partition.
func (l *LogLine) Inode(ino ashlar.Inode) *LogLine {
	return l.Number(uint64(ino) & (1<<(64-ashlar.PartitionBits) - 1))
}

// Name appends a directory and a quoted name.
func (l *LogLine) Name(dir ashlar.Inode, name string) *LogLine {
	if !l.off {
		l.buf = strconv.AppendQuote(append(l.Inode(dir).buf, '/'), name)
	}
	return l
}
