import Base
import Cases
import ImagePipeline
import Jobs
import Messages
import RPC
import SiteMessages
import SiteRules

/// Lets the entries of saved lists name the visible copy of their instance.
///
/// Only owners can find a file by its instance. A list may be too large for the commit of an
/// object, so it changes in a commit of its own, before the caller gets the answer.
struct ListCarrier: AttachmentCarrier, CommitRule {
  var attachments: [StudyAttachment] { [.listEntry] }

  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws
  {
    let replaced = passages.flatMap(\.replacements).map(\.old.file.fileID)
    draft.passages.replacedEntries.formUnion(replaced)
  }

  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    var former = exchange(&draft.passages.replacedEntries, with: [])
    // A person may remove a file, and then store another copy of its instance.
    for file in record?.files ?? [] where !file.instanceToken.isEmpty {
      let copies = draft.found.copies(file.instanceToken).map(\.file.fileID)
      former.formUnion(copies.filter { $0 != file.fileID })
    }
    if former.isEmpty { return }
    var renamed: [[UInt8]: [UInt8]] = [:]
    for pair in draft.passages.renamed {
      renamed[pair.old.file.fileID] = pair.new.file.instanceToken
    }
    let entries = ListEntries(owner: draft.owner, context: committer.unattended.context)
    for (name, files) in try await entries.all() where !former.isDisjoint(with: files) {
      try await entries.follow(Array(former.intersection(files)), in: name, instances: renamed)
    }
  }

  /// Returns the job for the entries that no commit has carried: those of an earlier version, of a
  /// daemon that was lost between its two commits, and of a list that an undo has brought back.
  static func job(at owner: Owner) -> Job<Never> {
    let job = Job("list entries", priority: .background, scope: .site, every: .hours(24)) {
      try await ListEntries(owner: owner, context: .background(seconds: 3600)).followAll()
      return JobStep()
    }
    return job.searching(after: owner.commits) { commit in
      commit.rows.contains { $0.name.kind == .list && $0.content.action == .undo }
    }
  }
}

/// Reads and rewrites the file ids in the lists of a site.
private struct ListEntries {
  let owner: Owner
  let context: CallContext

  /// Returns the file ids of each list that opens.
  func all() async throws -> [(name: RowName, files: [[UInt8]])] {
    let found = try await owner.rows.read(ReadRowsRequest(selection: .kind(.list)), context)
    return found.rows.compactMap { sealed -> (name: RowName, files: [[UInt8]])? in
      guard let row = try? found.cipher.open(sealed),
        let list = try? CaseList(decoding: row.content.value), !list.entries.isEmpty
      else { return nil }
      return (name: row.name, files: list.entries.map(\.fileID))
    }
  }

  /// Gives these entries of a list the visible copies of their instances. Returns the ids of which
  /// the site has no copy, not even a removed one.
  ///
  /// - Parameter instances: the present instance tokens of expired or renamed files, by their ids.
  @discardableResult
  func follow(_ files: [[UInt8]], in name: RowName, instances: [[UInt8]: [UInt8]] = [:])
    async throws -> [[UInt8]]
  {
    let committer = Committer(.derive, at: owner, context)
    return try await committer.attempting { draft -> [[UInt8]] in
      try await draft.load(files, .samples)
      var tokens: [[UInt8]: [UInt8]] = [:]
      for id in files where !draft.found.copies(id).contains(where: draft.isVisible) {
        tokens[id] = instances[id] ?? draft.found.copies(id).first?.file.instanceToken
      }
      let unknown = files.filter { draft.found.copies($0).isEmpty }
      if tokens.isEmpty { return unknown }
      try await draft.load(tokens.values, .samples)
      try await draft.load(row: name)
      guard !draft.damaged.contains(name),
        var list = try? CaseList(decoding: draft[name].content.value)
      else { return unknown }

      // A list has each file once.
      var listed = Set(list.entries.map(\.fileID))
      for at in list.entries.indices {
        guard let token = tokens[list.entries[at].fileID],
          let copy = draft.found.copies(token).first(where: draft.isVisible),
          listed.insert(copy.file.fileID).inserted
        else { continue }
        list.entries[at].fileID = copy.file.fileID
        draft.depend(on: copy.object.row)
      }
      guard listed.count > list.entries.count else { return unknown }
      draft[name].content.value = list.encoded()
      try await committer.commit(draft)
      return unknown
    }
  }

  func followAll() async throws {
    var unknown: [RowName: [[UInt8]]] = [:]
    for (name, files) in try await all() {
      let own = try await follow(files, in: name)
      if !own.isEmpty { unknown[name] = own }
    }
    if !unknown.isEmpty { try await followExpired(unknown) }
  }

  /// Finds the instances of replaced copies that have expired. That reads all tombstones, and only
  /// the lists of an earlier version need it, so a site does it once.
  private func followExpired(_ unknown: [RowName: [[UInt8]]]) async throws {
    let draft = try Draft(at: owner, context)
    try await draft.load(row: ListsFollowed.row)
    guard draft[ListsFollowed.row].version == 0 else { return }
    let wanted = Set(unknown.values.joined())
    var instances: [[UInt8]: [UInt8]] = [:]
    try await owner.forEach(Tombstones.self, context) { row in
      for tombstone in row.instances where wanted.contains(tombstone.fileID) {
        instances[tombstone.fileID] = tombstone.instanceToken
      }
    }
    for (name, files) in unknown {
      try await follow(files.filter { instances[$0] != nil }, in: name, instances: instances)
    }
    draft[ListsFollowed.row].set(ListsFollowed(rules: 1), parent: nil)
    try await Committer(.derive, at: owner, context).commit(draft)
  }
}
