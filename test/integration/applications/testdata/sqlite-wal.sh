# SQLite with a write-ahead log, whose index all map into memory: through each mount somebody
# adds rows over one connection, and sees each that was committed.
# not compared: rows.db*
sqlite3 rows.db 'PRAGMA journal_mode=WAL; CREATE TABLE kept (who TEXT, i INT, UNIQUE (who, i))'
add() { # NAME DIRECTORY
	for i in $(seq 60); do
		echo "INSERT INTO kept VALUES ('$1', $i);"
		echo "SELECT '$1 has committed $i rows and sees ' || n FROM (SELECT count(*) AS n FROM kept WHERE who = '$1') WHERE n <> $i;"
	done | sqlite3 -bail -cmd '.timeout 60000' "$2/rows.db"
}
both add
for dir in "$PWD" "$OTHER"; do
	sqlite3 "$dir/rows.db" 'PRAGMA integrity_check; SELECT who, count(*), max(i) FROM kept GROUP BY who'
done
