import Base
import Campaigns
import Messages
import TrainingSteps

/// A site's pictures of some classes, decoded and split by ``HoldOut``.
struct SitePictures {
  /// The file of each picture in the set.
  let files: [SiteFolder.Picture]
  let set: TrainingSet
  /// Indices in the set, in the order of the paths. Each index is in one of these three lists.
  private(set) var training: [Int] = []
  private(set) var heldOut: [Int] = []
  private(set) var unreadable: [Int] = []
  let duplicates: Int
  /// The start of the digest of each picture's pixels; 0 if it is unreadable.
  let pixelDigests: [UInt64]

  /// Identifies the training pictures and their labels.
  var digest: String {
    var hasher = SHA256Hasher()
    for image in training { hasher.update(Array(line(of: image).utf8)) }
    return hasher.finalize().hex
  }

  /// Decodes and splits these files, whose labels must all be among the classes.
  init(
    _ files: [SiteFolder.Picture], of folder: SiteFolder, classes: [String], side: Int,
    control: JobControl
  ) {
    self.files = files
    var failed = Set<Int>()
    var digests = [UInt64](repeating: 0, count: files.count)
    let labels = files.compactMap { $0.name.flatMap(classes.firstIndex) }
    precondition(labels.count == files.count, "\(labels.count) labels, \(files.count) pictures")
    set = TrainingSet(labels: labels, classes: classes, side: side) { number, out in
      control.proceed(TrainerProgress(.reading, done: number, total: files.count))
      if let pixels = folder.pixels(of: files[number], side: side) {
        _ = out.initialize(from: pixels)
        digests[number] = UInt64(bigEndian: sha256(ParameterBytes.encode(pixels)), at: 0) ?? 0
      } else {
        out.initialize(repeating: 0)
        failed.insert(number)
      }
    }
    duplicates = files.count - failed.count - Set(digests).subtracting([0]).count
    pixelDigests = digests
    for (number, file) in files.enumerated() {
      if failed.contains(number) {
        unreadable.append(number)
      } else if HoldOut.contains(file.patient, share: HoldOut.participantShare) {
        heldOut.append(number)
      } else {
        training.append(number)
      }
    }
  }

  /// Returns the file and the class of a picture as text.
  func line(of image: Int) -> String { "\(files[image].identity.file) \(set.labels[image])\n" }

  /// Returns these pictures with only some of them for training.
  func keeping(_ images: [Int]) -> SitePictures {
    var kept = self
    kept.training = images
    return kept
  }

  /// The number of these pictures in each class.
  func counts(of images: [Int]) -> [Int] {
    images.reduce(into: set.classes.map { _ in 0 }) { $0[set.labels[$1]] += 1 }
  }

  /// Whether one class dominates: it has half of the pictures, and no other one has a tenth.
  var hasOneClass: Bool {
    let large = counts(of: training).filter { 10 * $0 >= training.count }
    return large.count == 1 && 2 * large[0] > training.count
  }

  /// Samples of held-out and of training pictures, or nil if retrieval cannot be measured.
  ///
  /// They are the files with the smallest digests, so they change little when files are added.
  func sample(queries: Int, database: Int) -> (queries: [Int], database: [Int])? {
    func first(_ count: Int, of images: [Int]) -> [Int] {
      images.sorted { files[$0].identity.file < files[$1].identity.file }.prefix(count).sorted()
    }
    let database = first(database, of: training)
    let classes = Set(set.labels(of: database))
    let queries = first(queries, of: heldOut.filter { classes.contains(set.labels[$0]) })
    return hasOneClass || classes.count < 2 || queries.isEmpty ? nil : (queries, database)
  }
}
