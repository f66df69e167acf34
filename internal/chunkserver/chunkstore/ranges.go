package chunkstore

func addRegion(rs []Region, off, n uint32) []Region {
	if i := len(rs) - 1; i >= 0 && rs[i].Off+rs[i].Len == off {
		rs[i].Len += n
		return rs
	}
	return append(rs, Region{off, n})
}

// blocksWhere returns the ranges of the blocks in [b0, b1) for which f is true.
func blocksWhere(b0, b1 int, f func(b int) bool) (out []Region) {
	for b := b0; b < b1; b++ {
		if f(b) {
			out = addRegion(out, uint32(b)*block, block)
		}
	}
	return out
}

// Clip returns the parts of ranges that lie in [lo, hi).
func Clip(rs []Region, lo, hi uint32) (out []Region) {
	for _, r := range rs {
		if from, to := max(r.Off, lo), min(r.Off+r.Len, hi); from < to {
			out = append(out, Region{from, to - from})
		}
	}
	return out
}

// Size returns the total length of ranges.
func Size(rs []Region) (n uint64) {
	for _, r := range rs {
		n += uint64(r.Len)
	}
	return n
}
