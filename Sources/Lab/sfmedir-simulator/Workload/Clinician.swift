import Base

/// The daily work at one site: random changes of its own cases, and reads of all cases.
struct Clinician {
  let archive: Archive
  let site: String

  private var checks: Checks { Checks(archive: archive) }

  func work(steps: Int) async {
    for _ in 0..<steps {
      await scheduler.sleep(for: Random.duration(upTo: .seconds(4)))
      let own = archive.model.cases.filter {
        $0.site == site && !$0.stored.isEmpty && $0.version.isIdle
      }
      var number = Random.element(own)?.number
      if let number, Random.chance(0.8) {
        await change(archive.model.cases[number])
      } else {
        number = await archive.store(slices: Random.number(1...3), at: site)
      }
      // The promises `durability` and `restore` are most likely to break right after an
      // acknowledgement.
      if Random.chance(0.2) { await checks.restore() }
      await read(archive.model.cases[number!])
    }
  }

  private func change(_ one: Model.Case) async {
    let slice = Random.element(one.files.indices.filter { one.files[$0].state != .erased })!
    let canUndo = archive.cluster.layout.undoDays > 0
    let isStored = one.files[slice].state == .stored
    switch Random.number(0...19) {
    case 0...3: await archive.addSlices(Random.number(1...2), to: one.number)
    case 4...7 where isStored || canUndo:
      let toggle = {
        await archive.set(isStored ? .removed : .stored, slice: slice, of: one.number)
      }
      guard Random.chance(0.4) else { return await toggle() }
      let reader = one.isShared && Random.chance(0.5) ? "north" : site
      await checks.read(slice: slice, of: one.number, at: reader, around: toggle)
    case 8 where isStored || canUndo: await archive.set(.erased, slice: slice, of: one.number)
    case 9 where Random.chance(0.5): await archive.erasePatient(one.number)
    case 10...11: await archive.setWithheld(!one.isWithheld, one.number)
    case 12...15 where site == "main" && !one.isWithheld:
      await archive.setShared(!one.isShared, one.number)
    default: await archive.label(one.number, regrets: canUndo && Random.chance(0.4))
    }
  }

  private func read(_ one: Model.Case) async {
    let reader = site == "main" && Random.chance(0.4) ? "north" : site
    let slice = Random.number(0...one.files.count - 1)
    switch Random.number(0...9) {
    case 0...3: await checks.get(slice: slice, of: one.number, at: reader)
    case 4:
      await checks.view(slice: slice, of: one.number, at: reader, asThumbnail: Random.chance(0.5))
    case 5...7: await checks.list(at: reader)
    case 8: await checks.query(with: one.files[slice], at: reader)
    default:
      let others = ["history", "lists teaching --add", "admin why"]
      await archive.cluster.desks[site]?("\(Random.element(others)!) \(one.files[slice].id)")
    }
  }
}
