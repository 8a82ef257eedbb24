"""Sample secrets for redaction tests, as they appear in logs, environment variables, URLs and command lines.

All tokens are fake. `hunter` represents a password. Redaction must remove it, and the substring listed with each token.
"""

_PEM = "MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQC7VJTUt9Us8cKj"

# Strings whose secret contains "hunter".
PASSWORD_TEXTS: tuple[str, ...] = (
    # assignments in environment variables, config files and query strings
    "DB_PASS=hunter2", "MYSQL_PWD=hunter2", "REDIS_AUTH=hunter2", "ENCRYPTION_KEY=hunter2", "STRIPE_KEY=hunter2",
    "PGPASSWORD=hunter2 psql -h x", "export API_TOKEN='hunter 2'", "SECRET_KEY_BASE=hunter2", "dbPassword=hunter2",
    "clientSecret: hunter2", "client-secret: hunter2", "passphrase: correct hunter staple", "- pwd: my hunter2",
    "password = hunter2", "password := hunter2", "'password' => 'hunter2'", "pw=hunter2", "JWT=hunter2",
    "pass: hunter2", "DB_PASS=a,b;hunter2", "PASSWORD=a&hunter2", "host=x password=hunter2 dbname=y",
    "PASSWORD=p\"hunter", "Server=x;Uid=a;Pwd=hunter2;Database=b", "AccountKey=hunter2/+==;EndpointSuffix=x",
    "SharedAccessKey=hunter2", "http://h/x?token=hunter2&a=b", "http://h/x?a=b&access_token=hunter2",
    "http://h/x?sig=hunter2", "password%3Dhunter2%26x%3D1", "%7B%22password%22%3A%22hunter2%22%7D",
    "<password>hunter2</password>",
    # JSON, nested JSON and Python dicts
    '{"password": "my hunter2"}', '{"password":"a\\"hunter2"}', "{'password': 'hunter2'}", '{"token":"hunter2","a":1}',
    '{\\"password\\":\\"hunter2\\"}', '{\\\\\\"password\\\\\\":\\\\\\"hunter2\\\\\\"}', '["DB_PASS=hunter2","A=1"]',
    # URLs and connection strings
    "https://user:hunter2@host/x", "https://user:a@hunter2@host/x", "https://user:a/hunter2@host/x",
    "redis://:hunter2@host:6379/0", "https://hunter2@github.com/x", "http://u:p%40hunter2@h/db",
    "mongodb://u:hunter2@h1:1,h2:2/db", "http://a:x1@h1,http://b:hunter3@h2", "ssh://root:hunter2@lab",
    "root:hunter2@tcp(127.0.0.1:4000)/test", "--pd u:hunter2@pd0:2379", "u:a@hunter2@pd0:2379",
    # headers
    "Authorization: Bearer hunter2", "authorization:Basic hunter2", "Authorization: Token token=hunter2",
    "curl -H 'Authorization: Bearer hunter2' http://x/", 'curl -H "X-Api-Key: hunter2" http://x/', "Bearer hunter2",
    'Authorization: Token token="hunter2", next="hunter3"', "Proxy-Authorization: Digest username=x, response=hunter2",
    "Cookie: a=1; session=hunter2; b=2", "Set-Cookie: sid=hunter2; Path=/", "X-Auth-Token: hunter2",
    '"Authorization": ["Bearer hunter2"]',
    # command lines
    "tool --password hunter2 --x", "tool --token=hunter2", "tool --password 'my hunter2'",
    "redis-server --requirepass hunter2", '["redis-server", "--requirepass", "hunter2"]',
    "curl -u root:hunter2 http://x", "curl --user root:hunter2 http://x", "mysql -uroot -phunter2 -h x",
    "sshpass -p hunter2 ssh x", "redis-cli -h x -a hunter2", "docker run -e DB_PASS=hunter2 x",
    "docker login -u me -p hunter2", "requirepass hunter2", "machine h login u password hunter2",
    "ALTER USER x IDENTIFIED BY 'hunter2'", "CREATE ROLE x PASSWORD 'hunter2'",
)  # fmt: skip

# Tokens that are recognizable by their format, each with a substring that must be redacted.
TOKEN_TEXTS: tuple[tuple[str, str], ...] = (
    ("eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.dozjgNryP4J3jVmNHl0w5N_XgL0n3I9P", "dozj"),
    ("sk-ant-api03-abcdefghijkl", "abcdef"), ("sk-proj-abcdefghijklmnop", "abcdef"),
    ("hf_abcdefghijklmnopqrst", "abcdef"), ("ghp_0123456789abcdef0123456789abcdef0123", "0123456789"),
    ("github_pat_11ABCDEFG0abcdefghij_klmnop", "klmnop"), ("glpat-abcdefghij1234567890", "abcdef"),
    ("glrt-t1_abcdefghij1234567890", "abcdef"), ("xoxb-123456789012-abcdefGHIJ", "abcdef"),
    ("xapp-1-A0123-456-abcdef", "abcdef"), ("AKIAIOSFODNN7EXAMPLE", "IOSF"),
    ("https://hooks.slack.com/services/T0001/B0001/aB3dE6gH1jK4mN7pQ0sT3vW6", "aB3dE6"),
    ("AIzaSyA-1234567890abcdefghijklmnopqrstu", "12345"), ("npm_abcdefghijklmnopqrstuvwxyz0123456789", "abcdef"),
    ("pypi-AgEIcHlwaS5vcmcCJDU3", "cHlw"), ("dckr_pat_abcdefghijklmnop", "abcdef"),
    ("hvs.CAESIabcdefghijkl", "abcdef"), ("sk_live_abcdefghijklmnop", "abcdef"),
    ("SG.abcdefghijklmnopqrstuv.wxyz", "abcdef"), ("glsa_abcdefghijklmnopqr", "abcdef"),
    ("123456789:AAabcdefghijklmnopqrstuvwxyz0123456", "abcdef"),
    ("dop_v1_0123456789abcdef0123456789abcdef", "0123456789"),
    ("the key wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY of a maker nobody knows", "wJal"),
    ("made_up_9aB3dE6gH1jK4mN7pQ0sT3vW", "aB3dE6"),
    ("-----BEGIN RSA PRIVATE KEY-----\nMIIEpAIBAA\nabc=\n-----END RSA PRIVATE KEY-----", "MIIE"),
    ("-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1r", "b3Bl"),
    ('"-----BEGIN PRIVATE KEY-----\\nMIIEpAIBAA\\n"', "MIIE"),
    ("MIIEpAIBAA\nabc=\n-----END RSA PRIVATE KEY-----", "abc="), (_PEM, "MIIE"),
)  # fmt: skip

# Strings that resemble secrets but must not be redacted.
HARMLESS_TEXTS: tuple[str, ...] = (
    "TOTAL  - Takes(s): 37.9, Count: 335763, OPS: 8855.5 [store=tikv2:20160]", "PWD=/home/root", "OLDPWD=/",
    "start_key=7480000000000000FF", "end-key: 7480000000000000FF", "key=user6284781860667377211", "tokens: 512",
    "passed: 12, failed: 0", "bypass=true", "author: somebody", "keyspace=default", "hot-keys: 12", "monkey=x",
    "signal=9", "password_file=/run/secrets/db", "token-limit=1000", "POSTGRES_PASSWORD_FILE=/run/secrets/x",
    "password=${DB_PASS}", "password: null", "http://127.0.0.1:2379/pd/api/v1/stores", "https://registry/@scope/pkg",
    "mailto:someone@example.org", "pingcap/tikv:v8.5.1@sha256:4d3d1fc7c9a5a1e9b1bb3f7f7d8b7c8e",
    "git@github.com:tikv/tikv.git", "ssh://root@lab",
    "sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08", "docker run -u 1000:1000 -p 8080:80 x",
    "bearer of bad news", "basic authentication", "container 3f4e8a9b2c1d of tikvlab-tikv0-1",
    "tikv::server::auth::Check",
    "[2026/12/17 08:25:09.123 +00:00] [INFO] [server.rs:471] [\"using config\"] [config=\"{\\\"security\\\":{}}\"]",
    "[initial-cluster-token=etcd-cluster]", '"initial-cluster-token": "pd-cluster"', '"storage_keys": 120000,',
    '["new encrypted file"] [iv=33b73309706d4c75dfd0a0e594be8981]',
    '["on split"] [split_keys="key 7480000000000000FF"]', '["simple token is not cryptographically signed"]',
    "random:2@7", '"LinkLocalIPv6Address": "",', "first_token: 3.21", "20251120T120000-ab12c0", "PASS: 12",
    "6.2.0/woff2/FiraCode-Regular.woff2", "--key-file /x", "max_tokens: 4000", "550e8400-e29b-41d4-a716-446655440000",
    "/var/lib/docker/overlay2/l/VTXN5QW3H2L7J4K6M8P9R1S2T3", "ssh-keygen",
)  # fmt: skip
