package oldstore

import "slices"

// This file finds the records that are zeroed or outdated, although their checksums are right (I-11).

// readPage returns the records in a page of the file, after checking them against their bound and the data.
func (r *chunkReader) readPage(page int) []record {
	first := firstRegion(page)
	if page >= len(r.row.bounds) && !r.headless && r.synced() && r.file.isUnused(page) {
		return nil // most pages of a small file
	}
	records, want := make([]record, min(firstRegion(page+1), regionsMax)-first), bound{}
	for i := range records {
		records[i] = r.file.record(first + i)
	}
	if page < len(r.row.bounds) {
		want = r.row.bounds[page]
	}
	for _, c := range r.doubt.cells {
		if c.page == page {
			want = want.raised(c.expected(records))
		}
	}
	// The bound does not show which record is outdated, so all are lost then.
	stale := !want.isMetBy(records)
	for i := range records[:max(0, min(len(records), r.file.regions()-first))] {
		stale = !r.check(first+i, &records[i], want.written>>i&1 != 0) || stale
	}
	for i := range records {
		if stale && (records[i].version != 0 || want.written>>i&1 != 0) {
			records[i].lose()
		}
	}
	return records
}

// raised returns the higher of two bounds. A sum of 0 is unknown.
func (b bound) raised(other bound) bound {
	if other.written != 0 && other.versions != 0 && (b.written == 0 || int32(other.versions-b.versions) > 0) {
		b.versions = other.versions
	}
	b.written |= other.written
	return b
}

func (b bound) isMetBy(records []record) bool {
	var found bound
	for i, r := range records {
		if found.versions += r.version; r.version != 0 {
			found.written |= 1 << i
		}
	}
	// The version of an invalid record is unknown, and explains a lower sum.
	return b.written&^found.written == 0 && (b.written == 0 || int32(b.versions-found.versions) <= 0 || slices.ContainsFunc(records, func(r record) bool { return r.invalid }))
}

// check corrects a record by the catalog and the data. It returns false if the record shows that its page is outdated.
func (r *chunkReader) check(region int, record *record, listed bool) (current bool) {
	f := &r.file
	exact := !r.row.partial && len(r.row.bounds) > 0 && r.key.Group < r.surveyedBelow
	if record.version == 0 && r.zeroed {
		record.lose()
	}
	switch {
	case record.invalid:
		if exact && !listed && !f.hasData(region) {
			*record = blank
		}
	case record.version == 0:
		return r.checkBlank(region, record)
	case exact && !listed: // it is from a file that a truncation has removed
		return !slices.ContainsFunc(record.blocks[:], func(b Block) bool { return b.State == Data }) || f.hasData(region) || f.endsIn(region)
	case r.row.partial && r.row.unread && r.synced(): // without a bound, only the data can show that a record is outdated
		for i, b := range record.blocks {
			if (b.State == Absent || b.State == Zero) && (f.reference.outdates(region, record) || f.hasBytes(blockRange{region*regionBlocks + i, 1})) {
				record.blocks[i] = Block{State: Lost}
			}
		}
	}
	return true
}

// checkBlank is check for a blank record. Data under it shows that it was zeroed, unless a crash has left that data.
func (r *chunkReader) checkBlank(region int, record *record) (current bool) {
	// Older releases could store bounds as exact that lack records.
	complete := !r.row.partial && !r.headless
	if complete && r.key.Group < r.surveyedBelow || !r.file.hasData(region) && (!r.row.unread || !r.file.endsIn(region)) {
		return true
	}
	interrupted := !r.doubt.suspect && slices.ContainsFunc(r.doubt.interrupted, func(w write) bool { return w.overlaps(region*regionSize, regionSize) })
	if r.synced() || r.headless || r.row.unread && !interrupted {
		record.lose()
	}
	return !r.synced() || complete
}
