package main

import (
	"bufio"
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

const pageKeys = 1000

// store is an S3 server in memory with one bucket. It checks no signatures, so that it takes little CPU time from the subjects.
type store struct {
	endpoint       string
	delay          time.Duration
	server         *http.Server
	requests, sent atomic.Int64

	mu      sync.Mutex
	objects map[string][]byte
}

func startStore(delay time.Duration) (*store, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &store{endpoint: "http://" + l.Addr().String(), delay: delay, objects: map[string][]byte{}}
	s.server = &http.Server{Handler: s}
	go func() { _ = s.server.Serve(l) }() // until close
	return s, nil
}

func (s *store) close() { _ = s.server.Close() }

func (s *store) empty() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.objects)
}

// countedWriter counts the bytes of responses.
type countedWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (w countedWriter) Write(b []byte) (int, error) {
	w.sent.Add(int64(len(b)))
	return w.ResponseWriter.Write(b)
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	harness.Elapse(r.Context(), s.delay)
	w = countedWriter{w, &s.sent}
	w.Header().Set("ETag", `"0"`)
	_, key, _ := strings.Cut(r.URL.Path[1:], "/")
	body, err := readBody(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	data, exists := s.objects[key]
	if r.Method == http.MethodPut && key != "" {
		s.objects[key] = body
	} else if r.Method == http.MethodDelete {
		delete(s.objects, key)
	}
	s.mu.Unlock()
	switch query := r.URL.Query(); {
	case r.Method == http.MethodPut:
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case query.Has("location"):
		fmt.Fprint(w, "<LocationConstraint/>")
	case key == "":
		_ = xml.NewEncoder(w).Encode(s.list(query.Get("prefix"), query.Get("continuation-token"))) // the client reports a failure
	case !exists:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	default:
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(data))
	}
}

// readBody also decodes the chunks with signatures in which restic sends an object.
func readBody(r *http.Request) ([]byte, error) {
	size := r.Header.Get("X-Amz-Decoded-Content-Length")
	body, in := bytes.NewBuffer(make([]byte, 0, max(r.ContentLength, 0)+bytes.MinRead)), bufio.NewReader(r.Body)
	if size == "" {
		_, err := body.ReadFrom(in)
		return body.Bytes(), err
	}
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		digits, _, _ := strings.Cut(strings.TrimSpace(line), ";")
		if digits == "" { // the end of the previous chunk
			continue
		}
		n, err := strconv.ParseInt(digits, 16, 64)
		if err == nil {
			_, err = io.CopyN(body, in, n)
		}
		if err != nil || n == 0 {
			return body.Bytes(), err
		}
	}
}

type listedObject struct {
	Key  string
	Size int
}

type listing struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	IsTruncated           bool
	NextContinuationToken string
	Contents              []listedObject
}

func (s *store) list(prefix, after string) (page listing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if !strings.HasPrefix(key, prefix) || key <= after {
			continue
		}
		if len(page.Contents) == pageKeys {
			page.IsTruncated, page.NextContinuationToken = true, page.Contents[pageKeys-1].Key
			break
		}
		page.Contents = append(page.Contents, listedObject{key, len(s.objects[key])})
	}
	return page
}
