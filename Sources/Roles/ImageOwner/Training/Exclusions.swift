import Base
import Campaigns
import ImagePipeline
import Messages
import RPC

/// The files that a site must not train on.
struct Exclusions: Sendable {
  /// Values of ``PictureIdentity/file``.
  var files: Set<String> = []
  /// The masters' state for which ``files`` holds. Nil if they were not asked yet.
  var version: [UInt8]?
}

extension ImageOwner {
  /// Finds erased pictures, and all pictures of patients who are withheld or have an erased one.
  ///
  /// The daemon computes the tokens, so the trainer needs no key.
  func exclusions(among pictures: [PictureIdentity], known: Exclusions) async throws -> Exclusions {
    // The version is read first. If it changes during the questions, the next call asks again.
    let version = try await checkExcluded([]).version
    if version == known.version { return known }
    let naming = try naming
    let names = pictures.map { naming.names(of: $0) }
    // Sorted, so that masters do not see which names belong together.
    let all = Set(names.joined()).sorted { $0.lexicographicallyPrecedes($1) }
    var excluded: Set<[UInt8]> = []
    for start in stride(from: 0, to: all.count, by: Self.idsPerQuestion) {
      let asked = Array(all[start...].prefix(Self.idsPerQuestion))
      excluded.formUnion(zip(asked, try await checkExcluded(asked).excluded).filter(\.1).map(\.0))
    }
    let named = zip(pictures, names).filter { !excluded.isDisjoint(with: $1) }.map(\.0)
    let patients = Set(named.flatMap(\.patients)).subtracting([""])
    let related = pictures.filter { !patients.isDisjoint(with: $0.patients) }
    return Exclusions(files: Set((named + related).map(\.file)), version: version)
  }

  private func checkExcluded(_ names: [[UInt8]]) async throws -> CheckExcludedReply {
    let reply = try await master.unary(
      MasterCloudMethods.checkExcluded, CheckExcludedRequest(names: names),
      CallOptions(timeout: .seconds(30)))
    guard reply.excluded.count == names.count else {
      throw RPCError(.internalError, "the master has not answered for all pictures")
    }
    return reply
  }
}

extension ImageNaming {
  fileprivate func names(of picture: PictureIdentity) -> [[UInt8]] {
    var names = picture.patients.prefix(4).map { patientToken($0) }
    if !picture.instance.isEmpty { names.append(token(.instance, picture.instance)) }
    if let digest = [UInt8](hex: picture.file), digest.count == 32 {
      names.append(imageID(fileDigest: digest).bytes)
    }
    return names
  }
}
