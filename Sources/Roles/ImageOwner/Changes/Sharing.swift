import Base
import ImagePipeline
import Keys
import Messages
import RPC
import SiteRules

/// Moves series between collections. A series names its collection, and each of its objects that
/// may leave the site has its shared key under the key of that collection.
struct Sharing {
  let draft: Draft

  static func answer(_ request: MoveRequest, at owner: ImageOwner, _ context: CallContext)
    async throws -> ChangeReply
  {
    context.audit(detail: "to \(request.collection.shortened(toBytes: 64))")
    let collection = try await owner.stated(collection: request.collection)
    let committer = Committer(.move, id: CommandID(request.command), at: owner, context)
    var moved: [SeriesID] = []
    let reply = try await committer.run { draft in
      let outcomes = try await Sharing(draft: draft).plan(request.targets, into: collection)
      let rows = draft.changes.map(\.name)
      moved += rows.filter { $0.kind == .series }.compactMap { SeriesID($0.id) }
      let objects = rows.filter { $0.kind == .object }.compactMap { draft.found.object(of: $0) }
      context.audit(files: objects.flatMap(draft.visibleFiles).map(\.file.fileID))
      return outcomes
    }
    try await align(moved, by: committer)
    return reply
  }

  /// Gives the objects of these series the collection of their series, including objects that
  /// arrived during the move.
  static func align(_ series: [SeriesID], by committer: Committer) async throws {
    try await committer.attempting { draft in
      try await draft.load(series.map(\.bytes), .everything)
      for object in series.flatMap({ draft.found.objects(of: .series($0)) }) {
        Sharing(draft: draft).align(object)
      }
      try await committer.unattended.commit(draft)
    }
  }

  private func plan(_ targets: [SubjectTarget], into collection: String) async throws
    -> [TargetOutcome]
  {
    let resolver = TargetResolver(draft)
    var resolutions = try await resolver.resolve(targets, .descriptions)
    let subjects = resolutions.flatMap { (try? $0.get()) ?? [] }
    try await draft.load(subjects.compactMap { whole($0)?.bytes }, .everything)
    // Doubt never keeps files in a shared collection.
    if !collection.isEmpty {
      resolutions = try await PersonCheck(draft: draft, purpose: .change)
        .confirm(resolutions, of: targets)
    }
    let accepted = resolutions.flatMap { (try? $0.get()) ?? [] }
    let named = Set(accepted.flatMap(draft.visibleFiles).map(\.file.fileID))
    var results: [SeriesID: Result<Move, RPCError>] = [:]
    return resolutions.map { resolution in
      TargetOutcome(resolution) { subjects, outcome in
        let visible = subjects.flatMap(draft.visibleFiles)
        guard !visible.isEmpty else { throw TargetResolver.notStored }
        for file in subjects where file.level == .file && !collection.isEmpty {
          for copy in draft.visibleFiles(of: file) {
            try resolver.verify(file: file, in: copy.object)
          }
        }
        let objects = Set(subjects.compactMap(whole)).flatMap(draft.found.objects(of:))
        var files: [FileCopy] = []
        var failure: RPCError?
        for (series, objects) in Dictionary(grouping: objects, by: \.lineage.series) {
          let isFirst = results[series] == nil
          let result = results[series] ?? move(objects, into: collection, named: named)
          results[series] = result
          do throws(RPCError) {
            let move = try result.get()
            // Each series counts for the first target that names it.
            if isFirst { files += move.files }
            if move.isNew { outcome.changed = true }
            outcome.remark = move.remark ?? outcome.remark
          } catch { failure = error }
        }
        outcome.counts = SubjectCounts(of: files)
        guard let failure else { return }
        if files.isEmpty { throw failure }
        outcome.remark = failure.message
      }
    }
  }

  /// Returns the subject itself or, for a file, its series.
  private func whole(_ subject: Subject) -> Subject? {
    guard subject.level == .file else { return subject }
    return draft.visibleFiles(of: subject).first.map { .series($0.object.lineage.series) }
  }

  private struct Move {
    var files: [FileCopy] = []
    var isNew = false
    var remark: String?
  }

  /// Moves one series and its objects into a collection.
  ///
  /// - Parameter objects: all objects of the series.
  private func move(_ objects: [FoundObject], into collection: String, named: Set<[UInt8]>)
    -> Result<Move, RPCError>
  {
    let lineage = objects[0].lineage
    var move = Move(files: objects.flatMap(draft.visibleFiles))
    if !collection.isEmpty {
      if move.files.isEmpty { return .success(move) }
      if draft.isWithheld(lineage.study) {
        return .failure(RPCError(.patientWithheld, "the patient is withheld"))
      }
      let others = move.files.count { !named.contains($0.file.fileID) }
      guard others == 0 || draft[.series(lineage.series)].facts.collection == collection else {
        let text =
          "\(others) other file\(others == 1 ? "" : "s") of its series would be shared with it"
        return .failure(RPCError(.storedWithSeries, text))
      }
      for object in objects where object.view?.visibleFiles != 0 {
        guard case .failure(let refusal) = decide(object, in: collection) else { continue }
        move.files.removeAll { $0.object === object }
        move.remark = "a file stays at this site: \(refusal.text(for: collection))"
      }
      if move.files.isEmpty { return .failure(RPCError(.staysAtSite, move.remark ?? "")) }
    }
    draft[.series(lineage.series)].facts.collection = collection
    objects.forEach(align)
    move.isNew = ([.series(lineage.series)] + objects.map(\.row)).contains {
      draft[$0].differs(from: draft.before($0))
    }
    return .success(move)
  }

  /// Gives an object the collection of its series if it may be shared there, and otherwise the
  /// default collection.
  func align(_ object: FoundObject) {
    let collection = draft[.series(object.lineage.series)].facts.collection
    // Writing a damaged row would replace its key.
    guard !draft.damaged.contains(object.row), draft[object.row].facts.collection != collection
    else { return }
    guard !collection.isEmpty, !draft.visibleFiles(of: object).isEmpty,
      case .success(let permit) = decide(object, in: collection)
    else {
      draft[object.row].facts.collection = ""
      return
    }
    draft[object.row].share(in: collection, permit)
  }

  private func decide(_ object: FoundObject, in collection: String) -> Result<Permit, Gate.Refusal>
  {
    guard let view = object.view, view.flaw == nil else {
      return .failure(.staysAtSite("its record is damaged"))
    }
    return draft.owner.rules.decide(
      view.common, isWithheld: draft.isWithheld(object.lineage.study), in: collection)
  }
}

extension ImageOwner {
  /// Returns the name of a collection as rows state it, which is empty for the default collection.
  /// Throws `NoSuchCollection` if the site has no such collection.
  func stated(collection name: String) async throws -> String {
    if name == CollectionName.defaultName { return "" }
    let collection = CollectionName(site: identity.site, name: name.shortened(toBytes: 64))
    let need = KeyNeed.current(.image(collection))
    guard Identity.isName(name), try await keys.ring(meeting: [need]).meets(need) else {
      throw RPCError(.noSuchCollection, "there is no collection \(collection)")
    }
    return name
  }
}
