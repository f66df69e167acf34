# SQLite with a rollback journal: through each mount somebody adds rows, and sees each that was
# committed.
# not compared: rows.db
sqlite3 rows.db 'PRAGMA journal_mode=DELETE; CREATE TABLE kept (who TEXT, i INT, UNIQUE (who, i))'
add() { # NAME DIRECTORY
	for i in $(seq 60); do
		sqlite3 -bail -cmd '.timeout 60000' "$2/rows.db" "INSERT INTO kept VALUES ('$1', $i)"
		seen=$(sqlite3 -bail -cmd '.timeout 60000' "$2/rows.db" "SELECT count(*) FROM kept WHERE who = '$1'")
		[ "$seen" = "$i" ] || echo "$1 has committed $i rows and sees $seen"
	done
}
both add
for dir in "$PWD" "$OTHER"; do
	sqlite3 "$dir/rows.db" 'PRAGMA integrity_check; SELECT who, count(*), max(i) FROM kept GROUP BY who'
done
