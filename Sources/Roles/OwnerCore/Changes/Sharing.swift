import Base
import ImagePipeline
import Keys
import Messages
import RPC
import SiteMessages
import SiteRules

/// Moves series between collections. A series names its collection, and each of its objects that
/// may leave the site has its shared key under the key of that collection.
package struct Sharing {
  let draft: Draft

  package init(draft: Draft) { self.draft = draft }

  package static func answer(_ request: MoveRequest, at owner: Owner, _ context: CallContext)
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
      moved += objects.map(\.lineage.series)
      context.audit(files: objects.flatMap(draft.visibleFiles).map(\.file.fileID))
      return outcomes
    }
    try await align(Set(moved).sorted(), by: committer)
    return reply
  }

  /// Gives the objects of these series the collection of their series, including objects that
  /// arrived during the move.
  package static func align(_ series: [SeriesID], by committer: Committer) async throws {
    try await committer.attempting { draft in
      try await draft.load(series.map(\.bytes), .everything)
      try await draft.loadPixelChecks(of: series.filter(draft.needsPixelChecks))
      for id in Set(series).sorted() {
        for rule in draft.owner.commitRules { try await rule.refresh(id, in: draft) }
        Sharing(draft: draft).align(draft.found.objects(of: .series(id)))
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
    if !collection.isEmpty {
      let objects = subjects.compactMap(whole).flatMap(draft.found.objects(of:))
      try await draft.loadPixelChecks(
        of: Set(objects.map(\.lineage.series)).filter(draft.needsPixelChecks))
    }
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
      let checks = draft.pixelChecks(of: lineage.series)
      var waits = false
      for object in objects where object.view?.visibleFiles != 0 {
        guard case .failure(let refusal) = decide(object, checks, in: collection) else {
          continue
        }
        move.files.removeAll { $0.object === object }
        move.remark = "a file stays at this site: \(refusal.text(for: collection))"
        waits = waits || refusal == .unchecked
      }
      if move.files.isEmpty, !waits { return .failure(RPCError(.staysAtSite, move.remark ?? "")) }
    }
    draft[.series(lineage.series)].facts.collection = collection
    align(objects)
    move.isNew = ([.series(lineage.series)] + objects.map(\.row)).contains {
      draft[$0].differs(from: draft.before($0))
    }
    return .success(move)
  }

  /// Gives objects of one series its collection if they may be shared there, and otherwise the
  /// default collection.
  package func align(_ objects: [FoundObject]) {
    guard let series = objects.first?.lineage.series else { return }
    let collection = draft[.series(series)].facts.collection
    let checks = collection.isEmpty ? nil : draft.pixelChecks(of: series)
    // Writing a damaged row would replace its key.
    for object in objects where !draft.damaged.contains(object.row) {
      let isThere = draft[object.row].facts.collection == collection
      guard !collection.isEmpty, !draft.visibleFiles(of: object).isEmpty else {
        if !isThere { draft[object.row].facts.collection = "" }
        continue
      }
      let mayStay = isThere && !draft.restoresFiles(of: object.row)
      if mayStay, object.view?.flaw != nil { continue }
      switch decide(object, checks, in: collection) {
      case .success(let permit): draft[object.row].share(in: collection, permit)
      // What was shared before the first check stays until that check fails.
      case .failure(.unchecked) where mayStay: break
      case .failure: draft[object.row].facts.collection = ""
      }
    }
  }

  /// Asks the gate about each file of an object. A grant is a key for all of them.
  private func decide(_ object: FoundObject, _ checks: CheckedPixels?, in collection: String)
    -> Result<Permit, Gate.Refusal>
  {
    guard let view = object.view, view.flaw == nil else {
      return .failure(.staysAtSite("its record is damaged"))
    }
    let files = draft.visibleFiles(of: object).map { FileID($0.file.fileID) }
    let absent = Set(
      draft[object.row].facts.removed + view.record.files.filter(\.isGone).map(\.number))
    let isWhole = files.count + absent.count >= view.record.fileCount
    let metadata = view.common
    let filing = draft.filing(of: object)
    var result = filing.decide(metadata, in: collection)
    guard let checks, isWhole else { return result }
    var waits = false
    for file in files {
      result = filing.decide(metadata, pixels: checks.pixels(of: file), in: collection)
      guard case .failure(let refusal) = result else { continue }
      guard refusal == .unchecked else { return result }
      waits = true
    }
    return waits ? .failure(.unchecked) : result
  }
}

extension Owner {
  /// Returns the name of a collection as rows state it, which is empty for the default collection.
  /// Throws `NoSuchCollection` if the site has no such collection.
  package func stated(collection name: String) async throws -> String {
    if name == CollectionName.defaultName { return "" }
    let collection = CollectionName(site: identity.site, name: name.shortened(toBytes: 64))
    let need = KeyNeed.current(.image(collection))
    guard Identity.isName(name), try await keys.ring(meeting: [need]).meets(need) else {
      throw RPCError(.noSuchCollection, "there is no collection \(collection)")
    }
    return name
  }
}
