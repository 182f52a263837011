import Base
import Messages
import PostgreSQL
import RPC

/// The PostgreSQL database in which the user daemons of a site keep their index
/// (docs/operate/postgresql.md).
public struct IndexDatabase: Sendable {
  let url: String
  /// The start of the names of this site's schemas.
  let prefix: String
  /// Whether this is the index for researchers, which has only pseudonymised files and gets a
  /// schema of its own.
  package var isPseudonymised = false

  /// Returns why a PostgreSQL connection URL cannot be used, or nil if it can.
  package static func problem(withURL url: String) -> String? { Connection.problem(withURL: url) }

  /// Describes the database at a connection URL, without connecting to it.
  ///
  /// - Parameters:
  ///   - url: the PostgreSQL connection URL.
  ///   - site: the names of the cluster and the site, as `cluster/site`. The names of the index's
  ///     schemas are derived from it, so sites do not share an index.
  package init(url: String, site: String) {
    self.url = url
    prefix = "sfmedir_" + sha256(Array(site.utf8)).hex.prefix(12) + "_"
  }

  /// Connects to the database and its shards, and checks that they can hold an index: pgvector 0.8
  /// or later, UTF8, and the right to create a schema. Blocks.
  ///
  /// - Returns: a summary for the operator.
  /// - Throws: `IndexDatabaseFailed` if a check fails.
  package func check() throws -> String {
    let connection = Connection(url: url)
    return try translating {
      let shards = try Self.shards(connection)
      return "PostgreSQL answers" + (shards.isEmpty ? "" : ", with \(shards.count) shards")
    }
  }

  /// Checks the requirements, and returns the names of the foreign servers for pictures.
  static func shards(_ connection: Connection) throws -> [String] {
    try connection.execute(requirements)
    let shards = try connection.all(
      "SELECT srvname::text FROM pg_foreign_server WHERE srvname LIKE 'sfmedir%' ORDER BY 1"
    ) { $0.text(0) }
    for shard in shards { try connection.execute(requirements, on: shard) }
    return shards
  }

  private static let requirements = """
    DO $$ BEGIN
      IF NOT EXISTS (SELECT FROM pg_extension
        WHERE extname = 'vector' AND string_to_array(extversion, '.')::int[] >= '{0,8}') THEN
        RAISE 'pgvector 0.8 or later is missing; run CREATE EXTENSION vector';
      ELSIF current_setting('server_encoding') <> 'UTF8' THEN
        RAISE 'the encoding of the database must be UTF8';
      ELSIF NOT has_database_privilege(current_database(), 'CREATE') THEN
        RAISE 'the role % may not create a schema; make it the owner of the database', current_user;
      END IF;
    END $$
    """
}

extension Connection {
  /// Runs SQL on a shard or on the database itself.
  ///
  /// - Parameter shard: a foreign server; nil for the database itself.
  func execute(_ sql: String, on shard: String?) throws(PostgreSQLError) {
    guard let shard else { return try execute(sql) }
    do { try query("SELECT dblink_exec($1, $2)", [.text(shard), .text(sql)]) } catch {
      let problem = error.description.trimmingPrefix("PostgreSQL: ")
      throw PostgreSQLError(state: error.state, "shard \(shard): \(problem)")
    }
  }
}

/// Runs `body`, and converts errors of the database to the reason `IndexDatabaseFailed`.
func translating<Value>(_ body: () throws -> Value) throws -> Value {
  do { return try body() } catch let error as PostgreSQLError {
    throw RPCError(.indexDatabaseFailed, error.description)
  }
}
