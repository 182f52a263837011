/// Stories about people, whose decisions must hold at each door.
enum PeopleStories {
  private static func begin() async -> (Archive, Registrar) {
    var layout = Cluster.Layout.small
    layout.hasDoors = true
    let archive = await Archive(layout)
    return (archive, archive.registrar!)
  }

  static func noDoorUndoesACorrectionOrARemoval() async {
    let (archive, registrar) = await begin()
    await registrar.arrive(of: 0, under: 0, through: .gateway)
    for door in Doors.Door.allCases { await registrar.correct(0, through: door) }
    await registrar.remove(0)
    await Checks(archive: archive).all()
  }

  static func anErasureTakesBothHalvesAndNoStranger() async {
    let (archive, registrar) = await begin()
    await registrar.arrive(of: 0, under: 0, through: .stow)
    await registrar.arrive(of: 1, under: 0, through: .page)
    await registrar.arrive(of: 0, under: 1, through: .gateway)
    await registrar.withhold(0)
    await registrar.erase(0)
    await Administrator(archive: archive).restore(keyStore: true, masters: true)
    for door in Doors.Door.allCases { await registrar.sendAgain(2, through: door) }
    await registrar.arrive(of: 0, under: 0)
    await Checks(archive: archive).all()
  }
}
