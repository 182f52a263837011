import Base
import Cases
import Enrollment
import Messages
import RPC
import SiteMessages
import UserCore
import Words

/// The findings that a site's readers have saved. They are the value of one setting at the masters.
struct FindingStore: Sendable {
  let rows: ValueRows
  let lists: WordLists

  static let maximumCount = 50
  private static let maximumAuthorBytes = 256

  /// Returns the saved findings, with the marks of the listed ones that are switched off.
  func read(_ context: CallContext) async throws -> [FindingDefinition] {
    Self.findings(in: try await rows.row(SavedFindings.rowID, context).content.value)
  }

  private static func findings(in value: [UInt8]) -> [FindingDefinition] {
    (try? SavedFindings(decoding: value))?.findings ?? []
  }

  /// Commits a change, and returns the saved findings after it.
  ///
  /// - Parameter listed: the findings of the starter lists and of pooled heads.
  func apply(_ change: FindingsRequest.Change, listed: [FindingDefinition], _ context: CallContext)
    async throws -> [FindingDefinition]
  {
    let person = context.identity
    let (name, new) = try await entry(for: change, listed: listed, by: person)
    let isListed = listed.contains { $0.name == name }
    return try await rows.retryingConflicts {
      let row = try await rows.row(SavedFindings.rowID, context)
      var saved = Self.findings(in: row.content.value)
      let old = saved.first { $0.name == name }
      guard isListed || old != nil || new != nil else {
        throw RPCError(.notFound, "there is no finding '\(name.shortened(toBytes: 64))'")
      }
      if old?.words == new?.words { return saved }
      // Uploaders can change what the search learns anyway, by their labels.
      let isOwn = old.map {
        Identity.person(named: $0.author) == Identity.person(named: person.node)
      }
      guard !isListed && isOwn != false || person.roles.contains(.uploader) else {
        throw RPCError(
          .permissionDenied,
          "the finding '\(name)' is \(isListed ? "built in" : "another reader's"); "
            + "changing it needs the role uploader")
      }
      saved.removeAll { $0.name == name }
      saved += new.map { [$0] } ?? []
      guard saved.count(where: { !$0.isOff }) <= Self.maximumCount else {
        throw RPCError(
          .failedPrecondition, "a site can save \(Self.maximumCount) findings; delete one first")
      }
      context.audit(detail: "the finding '\(name)'")
      try await rows.write(
        [(row, SavedFindings(findings: saved).encoded())], by: person.node, context)
      return saved
    }
  }

  /// Returns the name that a change concerns, and what is saved under it afterwards.
  private func entry(
    for change: FindingsRequest.Change, listed: [FindingDefinition], by person: Identity
  ) async throws -> (String, FindingDefinition?) {
    switch change {
    case .save(let typed):
      // An import keeps the authors, so that they can still change their findings.
      guard typed.author.isEmpty || person.roles.contains(.admin) else {
        throw RPCError(.permissionDenied, "saving a finding of another author needs the role admin")
      }
      let finding = FindingDefinition(
        name: FindingDefinition.name(from: typed.name),
        words: typed.words.split(whereSeparator: \.isWhitespace).joined(separator: " "),
        author: typed.author.isEmpty
          ? person.node : typed.author.shortened(toBytes: Self.maximumAuthorBytes))
      try await compute { try finding.check(with: WordReader(lists)) }
      return (finding.name, finding)
    case .remove(let typed):
      let name = FindingDefinition.name(from: typed)
      let isListed = listed.contains { $0.name == name }
      return (name, isListed ? FindingDefinition(name: name, author: person.node) : nil)
    case .restore(let typed):
      let name = FindingDefinition.name(from: typed)
      guard listed.contains(where: { $0.name == name }) else {
        throw RPCError(.notFound, "no starter list has a finding '\(name.shortened(toBytes: 64))'")
      }
      return (name, nil)
    }
  }
}
