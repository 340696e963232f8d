# An inventory has a line for each thing that a copy of the server must have. Dumps store these lines,
# so their wording is a stored format, and must not depend on the server's version.

# inventory lists what is cheap to list, and rarely changes while a dump runs.
inventory() {
	sql <<'END'
SELECT 'database ' || to_json(datname) FROM pg_database WHERE datconnlimit <> -2;
SELECT 'role ' || to_json(rolname) FROM pg_roles WHERE rolname !~ '^pg_';
SELECT 'tablespace ' || to_json(spcname) FROM pg_tablespace;
END
	in_each_database <<'END'
SELECT format('extension %s in %s', to_json(extname), to_json(current_database())) FROM pg_extension;
END
}

# contents lists the rest, for a server that takes no writes. The objects of an extension change with its version,
# so only its tables with data count.
contents() {
	sql <<'END'
SELECT format('properties %s of database %s', json_build_array(pg_get_userbyid(datdba), pg_encoding_to_char(encoding),
	datcollate, datconnlimit, datistemplate), to_json(datname)) FROM pg_database WHERE datallowconn AND datconnlimit <> -2;
SELECT format('membership of %s in %s', to_json(pg_get_userbyid(member)), to_json(pg_get_userbyid(roleid))) FROM pg_auth_members;
SELECT 'setting ' || lower(name) FROM pg_file_settings WHERE name IS NOT NULL;
END
	in_each_database <<'END'
SELECT CASE
	WHEN member THEN format('SELECT %L FROM ONLY %s LIMIT 1', 'rows of ' || label, relation)
	WHEN relkind = 'r' THEN format('SELECT count(*) || %L FROM ONLY %s', ' rows of ' || label, relation)
	WHEN relkind = 'S' THEN format('SELECT ''value '' || last_value || %L FROM %s', ' of ' || label, relation)
	ELSE format('SELECT %L', 'relation ' || label) END
FROM (SELECT oid::regclass AS relation, relkind, to_json(oid::regclass::text) || ' in ' || to_json(current_database()) AS label,
		oid IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e') AS member
	FROM pg_class WHERE oid >= 16384 AND relpersistence <> 't' AND relkind IN ('r', 'p', 'v', 'm', 'S', 'f')) relations
WHERE relkind = 'r' OR NOT member \gexec
SELECT format('function %s in %s', to_json(nspname || '.' || proname), to_json(current_database()))
FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
WHERE p.oid >= 16384 AND nspname !~ '^pg_temp'
	AND p.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype IN ('e', 'i'));
SELECT format('%s large objects in %s', count(*), to_json(current_database())) FROM pg_largeobject_metadata;
END
}

