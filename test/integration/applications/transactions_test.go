//go:build integration

package applications

import (
	"bufio"
	"fmt"
	"io"
	"strings"
)

const (
	clients  = 4
	accounts = 1000
)

// fill makes the tables: accounts, and a row for every transaction.
func (s *server) fill() {
	s.t.Helper()
	rows := make([]string, accounts)
	for id := range rows {
		rows[id] = fmt.Sprintf("(%d, 0)", id)
	}
	s.must(s.client, "", "create table account (id int primary key, balance bigint); create table kept (who int, i int, primary key (who, i));"+
		"insert into account values "+strings.Join(rows, ", ")+";")
}

// load has clients move money between accounts, one transaction after the other, until the
// server goes or they are told to stop.
func (s *server) load(stop <-chan struct{}) {
	s.done = make(chan error, clients)
	for who := range clients {
		go func() { s.done <- s.transact(who, stop) }()
	}
}

func (s *server) transact(who int, stop <-chan struct{}) error {
	cmd := s.command(s.client, "")
	var complaint strings.Builder
	cmd.Stderr = &complaint
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	answers := bufio.NewScanner(out)
	for {
		select {
		case <-stop:
			_ = in.Close() // it ends then
			return cmd.Wait()
		default:
		}
		n := s.committed[who].Load() + 1
		from, to := n*7919%(accounts-1), accounts-1 // in this order, or they wait for each other
		_, err := fmt.Fprintf(in, "begin; update account set balance = balance - %d where id = %d; update account set balance = balance + %d where id = %d; insert into kept values (%d, %d); commit; select %d;\n",
			n, from, n, to, who, n, n)
		if err != nil || !answers.Scan() || answers.Text() != fmt.Sprint(n) {
			_ = in.Close()                  // it ends then
			_, _ = io.Copy(io.Discard, out) // or it would wait
			return fmt.Errorf("client %d, transaction %d: %w: %s", who, n, cmd.Wait(), complaint.String())
		}
		s.committed[who].Store(n)
	}
}

// acknowledged is how many transactions of each client were committed, as far as it was told.
func (s *server) acknowledged() (n [clients]int64) {
	for who := range n {
		n[who] = s.committed[who].Load()
	}
	return n
}

// compare fails the test unless each row is there whose transaction was committed at a time.
// With still, nothing goes on: there is no more than those, and the one of each client that
// was on its way.
func (s *server) compare(when string, committed [clients]int64, still bool) {
	s.t.Helper()
	for who, n := range committed {
		got := s.must(s.client, "", fmt.Sprintf("select concat(count(*), ' ', count(distinct i), ' ', coalesce(max(i), 0)) from kept where who = %d;", who))
		var rows, distinct, last int64
		if _, err := fmt.Sscan(got, &rows, &distinct, &last); err != nil || rows < n || rows != distinct || rows != last || still && rows > n+1 {
			s.t.Errorf("%s, client %d has %s (rows, distinct, last); %d were committed", when, who, got, n)
		}
	}
	if sum := s.must(s.client, "", "select sum(balance) from account;"); sum != "0" {
		s.t.Errorf("%s, balances make %s", when, sum)
	}
}
