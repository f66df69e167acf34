# nginx serves files from one mount while they are replaced through the other: each answer is
# whole, the old one or the new one. It also takes files, and writes its log and its cache.
# not compared: log cache
mkdir site log cache uploads
chmod 777 log cache uploads
cp -r "$FILES" site/lib
truncate -s 20M site/large
cat > "$LOCAL/nginx.conf" <<-C
	user nobody nogroup;
	worker_processes 2;
	pid $LOCAL/pid;
	error_log $LOCAL/errors crit;
	events {}
	http {
		sendfile on;
		open_file_cache max=100;
		open_file_cache_valid 1s;
		client_body_temp_path $PWD/uploads/tmp;
		proxy_temp_path $PWD/cache/tmp;
		proxy_cache_path $PWD/cache/kept keys_zone=kept:1m;
		fastcgi_temp_path $LOCAL/f; uwsgi_temp_path $LOCAL/u; scgi_temp_path $LOCAL/s;
		access_log $PWD/log/access;
		server {
			listen 80;
			root $PWD/site;
			location /uploads/ { root $PWD; dav_methods PUT DELETE; client_max_body_size 100M; }
			location /cached/ { proxy_pass http://127.0.0.1:80/; proxy_cache kept; proxy_cache_valid 1m; }
		}
	}
C
nginx -c "$LOCAL/nginx.conf" -g 'daemon off;' &
until curl -s -o "$LOCAL/got" http://127.0.0.1/; do :; done

(cd site && find lib -type f) | sed "s|.*|url = http://127.0.0.1/&\noutput = $LOCAL/&|" | curl -s --create-dirs -K -
diff -r "$LOCAL/lib" site/lib && echo 'every file is served'
curl -s http://127.0.0.1/large | sha256sum
curl -s -r 1000000-1999999 http://127.0.0.1/large | wc -c
for i in 1 2; do
	curl -s http://127.0.0.1/cached/large | sha256sum
done

head -c 3M /dev/zero | tr '\0' b > "$OTHER/site/page"
(
	for c in b c d e f; do
		head -c 3M /dev/zero | tr '\0' $c > "$OTHER/site/next"
		mv "$OTHER/site/next" "$OTHER/site/page"
	done
	touch "$LOCAL/replaced"
) &
until [ -e "$LOCAL/replaced" ]; do
	curl -s http://127.0.0.1/page > "$LOCAL/got"
	[ "$(wc -c < "$LOCAL/got") $(tr -s bcdef < "$LOCAL/got" | wc -c)" = "3145728 1" ] || echo "an answer is not whole"
done

for i in $(seq 20); do
	curl -s -T "$FILES/a/40" "http://127.0.0.1/uploads/$i" -w '%{http_code} '
	cmp "$OTHER/uploads/$i" "$FILES/a/40"
done
curl -s -X DELETE http://127.0.0.1/uploads/7 -w '%{http_code}\n'
grep -c 'PUT /uploads' "$OTHER/log/access"
kill "$(cat "$LOCAL/pid")"
wait
cat "$LOCAL/errors"
