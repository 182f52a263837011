import Base
import Keys
import Messages
import RPC

/// Checks the form, the limits and the keys of a `RowCommit`, a set of new versions of rows that
/// are written together. These checks do not depend on the masters' state.
package enum RowRules {
  /// The largest size of the sealed part of a consent, study, series or object. A record has up to
  /// 19 such rows.
  private static let linkBytes = 4 << 10

  /// Checks the form and the limits of a `RowCommit`, a set of new versions of rows that are
  /// written together. Throws INVALID_ARGUMENT if the commit or one of its rows breaks a rule.
  ///
  /// - Parameter record: The record of the new object that is stored together with these rows, or
  ///   nil if only rows are written.
  package static func check(_ commit: RowCommit, with record: ObjectRecord? = nil) throws(RPCError)
  {
    func require(_ holds: Bool, _ rule: @autoclosure () -> String) throws(RPCError) {
      guard holds else { throw RPCError(.invalidArgument, "a commit needs \(rule())") }
    }
    let limit = RowLimits.commitBytes / (record == nil ? 1 : 2)
    try require(commit.commitID.count == ObjectLimits.tokenBytes, "an id of 16 bytes")
    try require(
      [0, ObjectLimits.tokenBytes].contains(commit.caller.count), "a token as its caller")
    try require(
      commit.rows.reduce(0) { $0 + $1.encodedByteCount } <= limit, "rows of at most \(limit) bytes")
    try require(Set(commit.rows.map(\.name)).count == commit.rows.count, "each row only once")
    try require(
      commit.conditions.allSatisfy { $0.id.count == ObjectLimits.tokenBytes },
      "an id of 16 bytes in each condition")
    try require(
      commit.tokenCounts.count <= RowLimits.lookupNames
        && commit.tokenCounts.allSatisfy { $0.token.count == ObjectLimits.tokenBytes },
      "at most \(RowLimits.lookupNames) tokens of 16 bytes to count")
    try require(commit.erasedNames.count <= RowLimits.lookupNames, "fewer erased names")
    for row in commit.rows {
      try require(hasValidIDs(row), "ids of the right kinds in '\(row.name)'")
      try require(hasValidFacts(row), "facts that suit '\(row.name)'")
      try require(hasValidSeals(row), "sealed parts within the limits in '\(row.name)'")
    }
    guard let record else { return }
    let own = commit.rows.first { $0.name == RowName(.object, record.objectID) }
    try require(
      own?.version == 1 && own?.stated.removed == [],
      "the first version of its object's row, without removed files")
  }

  private static func hasValidIDs(_ row: SealedRow) -> Bool {
    guard row.id.count == ObjectLimits.tokenBytes, CommandID.isMarked(row.command) else {
      return false
    }
    let parent = row.stated.parent
    return switch row.kind {
    case .consent, .list, .setting: parent.isEmpty
    case .study: StudyID.isMarked(row.id) && PatientID.isMarked(parent)
    case .series: SeriesID.isMarked(row.id) && StudyID.isMarked(parent)
    case .object: ObjectID.isMarked(row.id) && SeriesID.isMarked(parent)
    case .labels where FileID.isMarked(row.id): SeriesID.isMarked(parent)
    case .labels: Subject(row.id) != nil && parent.isEmpty
    case .typed where parent.isEmpty: row.stated.effect != .attached
    case .typed where row.stated.effect == .referenced: false
    case .typed: Subject(parent).map { $0.level != .file } ?? false
    default: false
    }
  }

  private static func hasValidFacts(_ row: SealedRow) -> Bool {
    let facts = row.stated
    var allowed = RowFacts(parent: facts.parent)
    if row.kind == .consent { allowed.withheld = facts.withheld }
    if row.kind == .study { allowed.consents = facts.consents }
    if row.kind == .series || row.kind == .object { allowed.collection = facts.collection }
    if row.kind == .object { allowed.removed = facts.removed }
    if row.kind.canBeDeleted, row.version > 1 { allowed.deleted = facts.deleted }
    if row.kind.canRefer { allowed.references = facts.references }
    for tokens in [facts.tokens, facts.references] {
      guard tokens.count <= RowLimits.tokens,
        tokens.allSatisfy({ $0.count == ObjectLimits.tokenBytes })
      else { return false }
    }
    if row.kind == .typed {
      guard facts.type > 0,
        [.unspecified, .attached, .tombstone, .referenced, .hold].contains(facts.effect),
        facts.effect != .referenced || facts.tokens.count == 1
      else { return false }
      allowed.type = facts.type
      allowed.tokens = facts.tokens
      allowed.effect = facts.effect
      allowed.isRequired = facts.isRequired
      allowed.hasNoHistory = facts.hasNoHistory
      if Learners.isValid(facts.learner) { allowed.learner = facts.learner }
    }
    if DatasetRows.isName(row.name) {
      guard isOfDataset(facts) else { return false }
      allowed.keptFiles = facts.keptFiles
    }
    return facts == allowed && facts.consents.count <= RowLimits.consents
      && Set(facts.consents).count == facts.consents.count
      && facts.consents.allSatisfy { $0.count == ObjectLimits.tokenBytes }
      && (facts.collection.isEmpty || Identity.isName(facts.collection))
      && facts.collection != CollectionName.defaultName
      && zip(facts.removed, facts.removed.dropFirst()).allSatisfy { $0 < $1 }
  }

  /// Whether these are the facts of a data set or of a case in one. A user's daemon writes such
  /// rows, so they must affect nothing but the expiry of the files that they name.
  private static func isOfDataset(_ facts: RowFacts) -> Bool {
    var plain = RowFacts(deleted: facts.deleted, type: DatasetRows.setType, hasNoHistory: true)
    guard SeriesID.isMarked(facts.parent) else { return facts == plain }
    plain.parent = facts.parent
    plain.type = DatasetRows.caseType
    plain.keptFiles = facts.keptFiles
    return facts == plain && facts.keptFiles.count.isMultiple(of: FileID.byteCount)
      && facts.keptFiles.count <= DatasetRows.maximumFiles * FileID.byteCount
  }

  private static func hasValidSeals(_ row: SealedRow) -> Bool {
    func namesKey(_ seal: [UInt8]) -> Bool { UInt32(bigEndian: seal, at: 1) != nil }
    let limit =
      switch row.kind {
      case .list: RowLimits.listBytes
      case .labels, .setting, .typed: RowLimits.sealedBytes
      default: linkBytes
      }
    guard namesKey(row.sealed), row.answerBytes <= limit else { return false }
    if row.kind == .object, !row.stated.collection.isEmpty { return namesKey(row.shared) }
    return row.shared.isEmpty || [.study, .series, .labels, .typed].contains(row.kind)
  }

  /// Throws if a row of the commit was sealed with a key that the cluster does not have, because
  /// nobody could decrypt that row later.
  package static func checkKeys(of commit: RowCommit, at site: String, against keys: KeySource)
    async throws(RPCError)
  {
    let used = Set(commit.rows.flatMap { $0.keys(at: site) })
    try await RecordRules.check(used.map { .version($0.name, $0.version) }, against: keys)
    let ring = keys.ring
    for key in commit.keys where used.contains(key.id) && !key.fingerprint.isEmpty {
      let known = ring.fingerprint(key.name, version: key.version) ?? []
      guard known.isEmpty || known == key.fingerprint else {
        throw RPCError(.otherKey, "a row was sealed with another key than the cluster's \(key.id)")
      }
    }
  }
}

extension SealedRow {
  /// The bytes that the row adds to a reply, which has only one of the two sealed parts.
  var answerBytes: Int { max(sealed.count, shared.count) }
}

extension Identifier {
  /// Whether the bytes are an id whose first digit names this kind.
  static func isMarked(_ bytes: [UInt8]) -> Bool {
    bytes.count == byteCount && bytes[0] >> 4 == Kind.digit
  }
}
