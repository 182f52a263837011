import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// The error that a change must wait for the end of the imports with these commands.
package struct PendingImports: Error {
  package let commands: [[UInt8]]

  package init(commands: [[UInt8]]) { self.commands = commands }
}

/// The imports of labels that have not finished (docs/formats/rows.md#open-imports).
extension Draft {
  /// Returns the imports with these commands that have begun, and have not finished.
  package func imports(of commands: [[UInt8]]) async throws -> [OpenImport] {
    let names = commands.map { OpenImport.rowType.name(for: $0) }
    let unread = names.map(\.id).filter { !typedNames.contains($0) }
    if !unread.isEmpty { try await load([], .samples, typed: unread) }
    return names.compactMap { before($0).value(OpenImport.self) }
  }

  /// Throws unless the import is in this state. The commit fails if the state changes meanwhile.
  package func require(_ ticket: ImportTicket, toBe state: ImportState) async throws {
    let open = try await imports(of: [ticket.command]).first
    guard open?.ticket == ticket, open?.state == state else {
      throw RPCError(
        .aborted, "the owner has ended this import, because its client was silent; repeat it")
    }
    depend(on: OpenImport.rowType.name(for: ticket.command))
  }
}

extension Owner {
  /// How long a call waits for other imports. It covers the end of an abandoned one.
  private static let importPatience = Duration.seconds(300)

  /// Runs `body`. If it throws ``PendingImports``, waits until those have ended, and runs it again.
  package func afterImports<Value>(_ context: CallContext, _ body: () async throws -> Value)
    async throws -> Value
  {
    let deadline = Instant.now + Self.importPatience
    while true {
      var commands: [[UInt8]] = []
      do { return try await body() } catch let pending as PendingImports {
        commands = pending.commands
      }
      while !commands.isEmpty {
        guard Instant.now < deadline else {
          throw RPCError(
            .aborted,
            "the import \(commands[0].shortID) has set the same labels, and has not ended yet; try"
              + " again later")
        }
        try await Runtime.clock.sleep(for: .milliseconds(500))
        let open = try await Draft(at: self, context).imports(of: commands)
        commands = open.filter(\.isPending).compactMap { $0.ticket?.command }
      }
    }
  }
}
