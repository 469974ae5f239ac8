"""Privileges for the tables that a migration adds."""

from alembic import op

# Roles keep working, whoever upgrades: a new table gets the owner and the privileges of the one that it extends.
# Under row-level security a privilege is for some rows only, and is not copied. Of the roles that can see waiting
# documents, only those that match them need the held notifications.
_COPY_PRIVILEGES = """
DO $$ DECLARE
    added record;
    granted record;
BEGIN
    FOR added IN
        SELECT t.*, c.relowner, c.relrowsecurity, c.relacl
        FROM (VALUES {}) AS t (name, model) JOIN pg_class AS c ON c.oid = to_regclass(t.model)
    LOOP
        BEGIN
            EXECUTE 'ALTER TABLE ' || added.name || ' OWNER TO ' || CAST(added.relowner AS regrole);
        EXCEPTION WHEN insufficient_privilege THEN
            EXECUTE 'GRANT ALL ON ' || added.name || ' TO ' || CAST(added.relowner AS regrole);
        END;
        FOR granted IN
            SELECT string_agg(privilege_type, ', ') AS privileges,
                coalesce(CAST(CAST(nullif(grantee, 0) AS regrole) AS text), 'PUBLIC') AS role
            FROM aclexplode(added.relacl) WHERE NOT added.relrowsecurity
            GROUP BY grantee HAVING added.model <> 'waiting_document' OR bool_or(privilege_type = 'DELETE')
        LOOP
            EXECUTE 'GRANT ' || granted.privileges || ' ON ' || added.name || ' TO ' || granted.role;
        END LOOP;
    END LOOP;
END $$
"""


def copy_privileges(*pairs: tuple[str, str]) -> None:
    """On PostgreSQL, give the first table of each pair the owner and privileges of the second."""
    if op.get_bind().dialect.name == "postgresql":
        op.execute(_COPY_PRIVILEGES.format(", ".join(map(repr, pairs))))
