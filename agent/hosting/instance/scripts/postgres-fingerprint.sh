# Prints what an image's data directories depend on: the major version and the collations.
# The sample finds a change of a C library that has no versions, such as musl.
start "$@"
sql <<'END'
SELECT current_setting('server_version_num')::int / 10000,
	(SELECT string_agg(DISTINCT collversion, ' ' ORDER BY collversion) FROM pg_collation WHERE collprovider = 'c' OR collname = 'und-x-icu'),
	(SELECT md5(string_agg(word, '' ORDER BY word)) FROM (
		SELECT chr(a) || chr(b) AS word FROM generate_series(32, 255) a, generate_series(32, 126) b) sample);
END
stop
