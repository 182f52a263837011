import Base

/// Changes the cases of a cluster by commands, and the model with them.
///
/// A command that fails may or may not have taken effect, so each is repeated until it succeeds.
/// Only one task may change a case at a time.
final class Archive: @unchecked Sendable {
  let cluster: Cluster
  private(set) var model = Model()
  private(set) var remains = Remains()
  /// The work on people; nil if the cluster has no gateway and no web server.
  let registrar: Registrar?
  private var diagnoses = 0

  init(_ layout: Cluster.Layout = Cluster.Layout()) async {
    cluster = await Cluster(layout)
    registrar = layout.hasDoors ? Registrar(cluster) : nil
    await cluster.sfmedir.insist("admin collection add research")
  }

  private func change(_ number: Int, _ body: (inout Model.Case, Shell) async -> Void) async {
    model.cases[number].version.advance()
    var changed = model.cases[number]
    await body(&changed, cluster.desks[changed.site]!)
    changed.version.advance()
    model.cases[number] = changed
  }

  /// Stores a new case, and returns its number.
  @discardableResult func store(slices: Int = 2, at site: String = "main") async -> Int {
    let number = model.cases.count
    model.cases.append(Model.Case(number: number, site: site))
    await addSlices(slices, to: number)
    return number
  }

  /// Stores further slices in an object of their own, which the owner merges later.
  func addSlices(_ count: Int, to number: Int) async {
    await change(number) { one, sfmedir in
      let first = one.files.count
      let folder = "/scans/\(one.patient)-\(first)"
      for slice in first..<first + count {
        one.addSlice()
        sfmedir.host.put(one.files[slice].bytes, at: "\(folder)/\(slice)")
      }
      for line in await sfmedir.insist("upload \(folder)")["file"] {
        one.files[Int(line.string("path")!.lastPathPart)!].id = line.string("file_id")!
        one.seriesID = line.string("series_id") ?? one.seriesID
      }
    }
  }

  /// Gives a case a new diagnosis.
  ///
  /// - Parameter regrets: takes the new label back with `undo`.
  func label(_ number: Int, regrets: Bool = false) async {
    diagnoses += 1
    let diagnosis = "D\(diagnoses)"
    await change(number) { one, sfmedir in
      let line = "label \(one.seriesID) diagnosis=\(diagnosis)"
      let first = await sfmedir(line)
      if first.isSuccess, regrets, let command = first.summary.string("command_id") {
        if await sfmedir("undo \(command) --yes").isSuccess { return }
        // The undo may still take effect, but not over a later label.
        await sfmedir.insist(line + "b")
        one.diagnosis = diagnosis + "b"
        return
      }
      if !first.isSuccess { await sfmedir.insist(line) }
      one.diagnosis = diagnosis
    }
  }

  /// Removes, restores or erases a file.
  func set(_ state: Model.File.State, slice: Int, of number: Int) async {
    await change(number) { one, sfmedir in
      if state == .erased { await prepareErasure(of: [one.files[slice]]) }
      let option = [.stored: " --undo", .erased: " --erase"][state] ?? ""
      await remove("rm\(option) \(one.files[slice].id)", mayBeGone: state != .stored, sfmedir)
      one.files[slice].state = state
    }
  }

  func erasePatient(_ number: Int) async {
    await change(number) { one, sfmedir in
      await prepareErasure(of: one.files)
      await remove("rm --erase --patient \(one.patient)", mayBeGone: true, sfmedir)
      for slice in one.files.indices { one.files[slice].state = .erased }
    }
  }

  private func prepareErasure(of files: [Model.File]) async {
    cluster.alarms.expect(after: .erasure)
    let samples = await Remains.of(files.map(\.id), in: cluster)
    remains.add(samples)
  }

  /// Runs a command `rm`, and repeats it until it has taken effect.
  ///
  /// - Parameter mayBeGone: a repetition may find nothing, because the first attempt has worked.
  private func remove(_ line: String, mayBeGone: Bool, _ sfmedir: Shell) async {
    if await sfmedir(line).isSuccess { return }
    await sfmedir.insist(line) { outcome in
      let isUnknown = outcome["erasure"].contains { $0["unknown_ids"] != .array([]) }
      return outcome.isSuccess || mayBeGone && (outcome.status == .notFound || isUnknown)
    }
  }

  func setWithheld(_ isWithheld: Bool, _ number: Int) async {
    await change(number) { one, sfmedir in
      let verb = isWithheld ? "withhold" : "release"
      await sfmedir.insist("admin study \(verb) --patient \(one.patient)")
      one.isWithheld = isWithheld
      one.isShared = false
    }
  }

  func setShared(_ isShared: Bool, _ number: Int) async {
    await change(number) { one, sfmedir in
      let collection = isShared ? "research" : "default"
      await sfmedir.insist("admin collection move \(collection) \(one.seriesID)")
      one.isShared = isShared
    }
  }

  func setGranted(_ isGranted: Bool) async {
    model.grantVersion.advance()
    if isGranted {
      await cluster.sfmedir.insist("admin grant add research north")
      await cluster.desks["north"]?.insist("admin grant accept main:research")
    } else {
      await cluster.sfmedir.insist("admin grant withdraw research north", until: \.isGone)
    }
    model.isGranted = isGranted
    model.grantVersion.advance()
  }
}
