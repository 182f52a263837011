import Base
import Campaigns
import Messages
import RPC

/// The files that a site must not train on.
struct Exclusions: Sendable {
  /// The SHA-256 of each excluded file, as in ``PictureIdentity/file``.
  var files: Set<String> = []
  /// The masters' state for which ``files`` holds. Nil if they were not asked yet.
  var version: [UInt8]?
}

extension OwnerLink {
  /// The number of names in one question. This many of the longest names fit into one message.
  private static let namesPerQuestion = 500
  private static let maximumNameBytes = 1024

  /// Finds erased pictures, and all pictures of patients who are withheld or have an erased one.
  func exclusions(among pictures: [PictureIdentity], known: Exclusions) async throws -> Exclusions {
    // The version is read first. If it changes during the questions, the next call asks again.
    let version = try await ask(ExclusionQuestion()).exclusionsVersion
    if version == known.version { return known }
    var named = try await excluded(pictures, by: \.patients) {
      $0.patients.prefix(4).map { Array($0.utf8) }
    }
    named += try await excluded(pictures, by: \.instances) {
      $0.instance.isEmpty ? [] : [Array($0.instance.utf8)]
    }
    named += try await excluded(pictures, by: \.fileDigests) {
      guard let digest = [UInt8](hex: $0.file), digest.count == 32 else { return [] }
      return [digest]
    }
    let patients = Set(named.flatMap(\.patients)).subtracting([""])
    let related = pictures.filter { !patients.isDisjoint(with: $0.patients) }
    return Exclusions(files: Set((named + related).map(\.file)), version: version)
  }

  /// The pictures that have an excluded name of one kind.
  private func excluded(
    _ pictures: [PictureIdentity], by kind: WritableKeyPath<ExclusionQuestion, [[UInt8]]>,
    names: (PictureIdentity) -> [[UInt8]]
  ) async throws -> [PictureIdentity] {
    let all = Array(Set(pictures.flatMap(names)))
    // The owner cannot be asked about an absurdly long name, so its pictures stay out.
    var excluded = Set(all.filter { $0.count > Self.maximumNameBytes })
    for start in stride(from: 0, to: all.count, by: Self.namesPerQuestion) {
      let asked = all[start...].prefix(Self.namesPerQuestion).filter { !excluded.contains($0) }
      var question = ExclusionQuestion()
      question[keyPath: kind] = asked
      let answers = try await ask(question).excluded
      guard answers.count == asked.count else {
        throw RPCError(.internalError, "the owner has not answered for all pictures")
      }
      excluded.formUnion(zip(asked, answers).filter(\.1).map(\.0))
    }
    return pictures.filter { !excluded.isDisjoint(with: names($0)) }
  }

  private func ask(_ question: ExclusionQuestion) async throws -> TrainingAnswer {
    try await ask(about: .exclusions(question), timeout: .seconds(60))
  }
}
