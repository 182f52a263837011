import Base
import Campaigns

/// The fewest pictures that an update must mix, so that it does not identify them
/// (docs/design/federation.md, 7.4).
public struct RoundMinimum: Sendable, Equatable {
  /// The number of pictures with different pixels.
  public let pictures: Int
  public let patients: Int

  package init(pictures: Int, patients: Int) {
    self.pictures = pictures
    self.patients = patients
  }

  /// Derives the minimum from the network of the terms.
  ///
  /// The gradient of a layer is a sum of one outer product for each place in each picture. While
  /// these are fewer than the layer is wide, the gradient spans just their features.
  public init(_ terms: CampaignTerms) {
    let stages = terms.dims.enumerated().map { stage, width in
      let side = max(1, terms.inputSide >> (2 + stage))
      return (width + side * side - 1) / (side * side)
    }
    self.init(pictures: (stages + [terms.bits, 32]).max() ?? 0, patients: 10)
  }
}

/// The pictures that a site trains on in one campaign.
///
/// The difference of two updates stands for the pictures that only one of them has. So pictures
/// join and leave only in groups that meet the ``RoundMinimum``, and none returns.
struct Cohort: Codable, Equatable {
  /// The keys of the pictures, the earliest first.
  private var members: [UInt64] = []
  private var left: [UInt64] = []

  static let file = "cohort"

  /// Follows the changes of the folder and of the exclusions. Returns the indices to train on.
  mutating func follow(_ pictures: SitePictures, _ minimum: RoundMinimum) -> [Int] {
    let keys = pictures.training.map(pictures.key)
    let images = Dictionary(zip(keys, pictures.training)) { first, _ in first }
    var gone = Set(members.filter { images[$0] == nil })
    if !gone.isEmpty {
      let cover = pictures.group(meeting: minimum, among: members.compactMap { images[$0] })
      gone.formUnion(cover.map(pictures.key))
      left += gone.sorted()
      members.removeAll(where: gone.contains)
    }
    var known = Set(members + left)
    let new = zip(keys, pictures.training).filter { known.insert($0.0).inserted }
    if pictures.meets(minimum, new.map(\.1)) { members += new.map(\.0) }
    let chosen = Set(members)
    return zip(keys, pictures.training).filter { chosen.contains($0.0) }.map(\.1)
  }
}

extension SitePictures {
  /// Returns a value that changes with a picture's file or class.
  fileprivate func key(of image: Int) -> UInt64 {
    UInt64(bigEndian: sha256(Array(line(of: image).utf8)), at: 0) ?? 0
  }

  /// Counts the different pictures and patients. A picture without an id is a patient of its own.
  func variety(of images: some Sequence<Int>) -> RoundMinimum {
    var seen: Set<UInt64> = []
    let distinct = images.filter { seen.insert(pixelDigests[$0]).inserted }
    return RoundMinimum(
      pictures: distinct.count, patients: Set(distinct.map { files[$0].person }).count)
  }

  func meets(_ minimum: RoundMinimum, _ images: some Sequence<Int>) -> Bool {
    let found = variety(of: images)
    return found.pictures >= minimum.pictures && found.patients >= minimum.patients
  }

  /// Returns the first few images that meet the minimum, or all if there are too few.
  fileprivate func group(meeting minimum: RoundMinimum, among images: [Int]) -> [Int] {
    var patients: Set<[UInt8]> = []
    var pixels: Set<UInt64> = []
    var group: [Int] = []
    for image in images where patients.count < minimum.patients {
      guard !pixels.contains(pixelDigests[image]), patients.insert(files[image].person).inserted
      else { continue }
      pixels.insert(pixelDigests[image])
      group.append(image)
    }
    for image in images where pixels.count < minimum.pictures {
      if pixels.insert(pixelDigests[image]).inserted { group.append(image) }
    }
    return group
  }
}

extension SiteFolder.Picture {
  /// The patient as the file states it. A manifest may put one patient into several groups.
  fileprivate var person: [UInt8] { identity.patients.last.map { Array($0.utf8) } ?? patient }
}
