import ArgumentParser
import Base
import Messages
import RPC
import Terminal

extension IDPrefix: ExpressibleByArgument {
  public init?(argument: String) { self.init(argument) }

  package static var help: ArgumentHelp { "An image's id, or at least its first 12 digits." }
}

extension [UInt8] {
  /// An image's id as tables show it.
  package var shortID: String { String(hex.prefix(IDPrefix.shownDigits)) }
}

/// Finds the image whose id begins with the digits that a person has typed.
package struct IDCompletion: Sendable {
  private let ask: @Sendable (CompletionRequest) async throws -> CompletionReply
  private var maximumAgeMilliseconds: UInt64 = 0

  init(ask: @escaping @Sendable (CompletionRequest) async throws -> CompletionReply) {
    self.ask = ask
  }

  /// An owner knows its images, removed ones too; a user those that its site may open; a master
  /// all.
  package init(_ remote: Remote, maximumAgeMilliseconds: UInt64 = 0) {
    let method =
      switch remote.role {
      case .imageOwner: ImageOwnerMethods.completeID
      case .imageUser: ImageUserMethods.completeID
      default: MasterCloudMethods.completeID
      }
    ask = { try await remote.call(method, $0) }
    self.maximumAgeMilliseconds = maximumAgeMilliseconds
  }

  /// Throws NOT_FOUND if no id begins with the digits, and a usage error if several do.
  package func callAsFunction(_ prefix: IDPrefix) async throws -> FileID {
    if let whole = prefix.whole { return whole }
    let request = CompletionRequest(
      digits: prefix.digits, maximumAgeMilliseconds: maximumAgeMilliseconds)
    // A daemon must not be able to point the command at another image.
    let ids = try await ask(request).fileIDs.compactMap { FileID($0) }.filter(
      prefix.range.contains)
    guard ids.count < 2 else {
      throw CommandFailure(
        .usage, "several images begin with \(prefix.digits), such as \(ids[0]) and \(ids[1])",
        advice: "give more digits; 'sfmedir ls --full-ids' shows them")
    }
    guard let id = ids.first else {
      throw RPCError(.notStored, "no image begins with \(prefix.digits)")
    }
    return id
  }
}
