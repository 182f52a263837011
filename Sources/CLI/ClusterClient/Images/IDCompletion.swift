import ArgumentParser
import Base
import Messages
import RPC
import SiteClient
import Terminal

extension IDPrefix: ExpressibleByArgument {
  public init?(argument: String) { self.init(argument) }

  package static var help: ArgumentHelp {
    "The id of a patient, study, series or file, or its first 12 digits."
  }
}

/// Finds the id that begins with the digits that a person has typed.
package struct IDCompletion: Sendable {
  private let ask: @Sendable (CompletionRequest) async throws -> CompletionReply
  private var maximumAgeMilliseconds: UInt64 = 0

  init(ask: @escaping @Sendable (CompletionRequest) async throws -> CompletionReply) {
    self.ask = ask
  }

  /// Creates a lookup that asks the site's daemon of this role.
  ///
  /// - Parameter maximumAgeMilliseconds: how outdated the masters' data behind an answer may be. 0
  ///   demands current data.
  package init(_ site: Site, at role: Role, maximumAgeMilliseconds: UInt64 = 0) {
    ask = { CompletionReply(ids: try await site.complete($0, at: role)) }
    self.maximumAgeMilliseconds = maximumAgeMilliseconds
  }

  /// Creates a lookup that asks the leading master, which knows all ids.
  package init(master: Remote) {
    ask = { try await master.call(MasterCloudMethods.completeID, $0) }
  }

  /// Returns the whole id that begins with `prefix`. Throws NOT_FOUND if no id does, and a usage
  /// error if several do.
  package func callAsFunction(_ prefix: IDPrefix) async throws -> [UInt8] {
    if let whole = prefix.whole { return whole }
    let request = CompletionRequest(
      digits: prefix.digits, maximumAgeMilliseconds: maximumAgeMilliseconds)
    // A daemon must not be able to point the command at another subject.
    let ids = try await ask(request).ids.filter {
      $0.count == FileID.byteCount && prefix.matches($0)
    }
    guard ids.count < 2 else {
      throw CommandFailure(
        .usage, "several ids begin with \(prefix.digits), such as \(ids[0].hex) and \(ids[1].hex)",
        advice: "give more digits; 'sfmedir ls --full-ids' shows them")
    }
    guard let id = ids.first else {
      throw RPCError(.notStored, "no id begins with \(prefix.digits)")
    }
    return id
  }

  /// Returns the whole id that begins with `word`, or nil if `word` is not the start of a known id.
  /// The caller can then treat `word` as something else, such as a DICOM accession number. Throws
  /// if several ids match.
  package func id(beginning word: String) async throws -> [UInt8]? {
    guard let prefix = IDPrefix(word), prefix.first[0] >> 4 >= IdentifierKinds.Object.digit else {
      return nil
    }
    do { return try await self(prefix) } catch let error as RPCError
      where error.reason == .notStored
    {
      return nil
    }
  }
}
