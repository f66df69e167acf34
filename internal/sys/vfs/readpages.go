package vfs

// pageSize is the unit in which Linux reports read errors.
const pageSize = 4096

// ReadPages fills p, which has whole pages, by calling read for the bytes from skip on. If that fails, it
// reads each page alone, so that a bad sector spoils only its page. Unreadable pages become zeros,
// and it returns false if there are any.
func ReadPages(p []byte, read func(p []byte, skip int) error) bool {
	if read(p, 0) == nil {
		return true
	}
	complete := true
	for skip := 0; skip < len(p); skip += pageSize {
		if page := p[skip:][:pageSize]; read(page, skip) != nil {
			clear(page)
			complete = false
		}
	}
	return complete
}
