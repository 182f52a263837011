import Base
import CKernels
import DeepHash

/// The passes of a training step. Each lane processes its share of the batch.
extension HashTrainer {
  /// Computes the outputs of a batch. `number` is the number of the step, which seeds its random
  /// numbers.
  func forward(_ batch: Batch, number: Int) {
    let pass = ForwardPass(
      network: network, set: set, recipe: recipe, batch: batch, number: number, codes: codes,
      headOutputs: headOutputs, outputs: outputs.pointer)
    Lanes.inParallel(network.laneCount) { pass.run(lane: $0) }
  }

  func loss(_ labels: [Int], _ memory: HashLoss.Memory) -> HashLoss.Terms {
    let count = labels.count
    let width = recipe.outputCount
    var sum = HashLoss.Terms()
    for (head, own) in headOutputs.enumerated() {
      func clean(_ buffer: FloatBuffer) -> HashLoss.Rows {
        HashLoss.Rows(pointer: buffer.pointer + own.lowerBound, stride: width)
      }
      func attacked(_ buffer: FloatBuffer) -> HashLoss.Rows? {
        guard recipe.attack != nil else { return nil }
        return HashLoss.Rows(
          pointer: buffer.pointer + count * width + own.lowerBound, stride: width)
      }
      sum += recipe.loss.evaluate(
        outputs: clean(outputs), adversarialOutputs: attacked(outputs), labels: labels,
        codes: codes[head], buffer: buffers[head], weight: 1 / Double(recipe.heads.count),
        gradient: clean(gradients), adversarialGradient: attacked(gradients), memory: memory)
    }
    return sum.divided(by: Double(recipe.heads.count))
  }

  func backward(_ count: Int) {
    let network = network
    let recipe = recipe
    let width = recipe.outputCount
    let clean = SharedMemory(gradients.pointer)
    network.clearGradients()
    Lanes.inParallel(network.laneCount) { laneNumber in
      let lane = network.lanes[laneNumber]
      let share = Lanes.share(of: count, lane: laneNumber, lanes: network.laneCount)
      guard !share.isEmpty else { return }
      let images = recipe.copies * share.count
      let rows = lane.scratch(TrainableNetwork.Scratch.outputs, count: images * width)
      for copy in 0..<recipe.copies {
        (rows + copy * share.count * width).update(
          from: clean.pointer + (copy * count + share.lowerBound) * width,
          count: share.count * width)
      }
      // The factors of the forward pass are still in this scratch memory.
      let factors =
        recipe.dropPath > 0
        ? lane.scratch(TrainableNetwork.Scratch.factors, count: network.blockCount * images) : nil
      network.backward(
        lane: lane, outputGradient: rows, count: images,
        branchFactors: factors.map { UnsafePointer($0) })
    }
  }
}

extension TrainingRecipe {
  /// Number of copies of each image in a batch: clean, and adversarial if there are attacks.
  fileprivate var copies: Int { attack == nil ? 1 : 2 }
}

/// The forward pass of a training step. Each lane writes another part of the outputs.
private struct ForwardPass: @unchecked Sendable {
  let network: TrainableNetwork
  let set: TrainingSet
  let recipe: TrainingRecipe
  let batch: HashTrainer.Batch
  let number: Int
  let codes: [[[Float]]]
  let headOutputs: [Range<Int>]
  /// The trainer's buffer for the outputs; ``HashTrainer/outputs`` has the layout.
  let outputs: UnsafeMutablePointer<Float>

  func run(lane laneNumber: Int) {
    let lane = network.lanes[laneNumber]
    let share = Lanes.share(of: batch.images.count, lane: laneNumber, lanes: network.laneCount)
    guard !share.isEmpty else { return }
    let elements = network.imageElements
    let width = recipe.outputCount
    let count = recipe.copies * share.count
    let clean = lane.scratch(TrainableNetwork.Scratch.images, count: count * elements)
    let extent = network.extent(1)
    for (at, sample) in share.enumerated() {
      var random = TrainingRandom.numbers(recipe.seed, .view, [recipe.stage, number, sample])
      recipe.augmentation.view(
        of: set.image(batch.images[sample]), into: clean + at * elements, extent: extent,
        random: &random)
    }
    if let attack = recipe.attack {
      perturb(clean, into: clean + share.count * elements, share, attack, lane: lane)
    }
    let rows = lane.scratch(TrainableNetwork.Scratch.outputs, count: count * width)
    network.forward(
      lane: lane, images: clean, count: count, outputs: rows,
      branchFactors: branchFactors(share, lane: lane))
    for copy in 0..<recipe.copies {
      (outputs + (copy * recipe.batchSize + share.lowerBound) * width).update(
        from: rows + copy * share.count * width, count: share.count * width)
    }
  }

  /// Moves the images away from their own codes with PGD, on the network without stochastic depth.
  private func perturb(
    _ clean: UnsafeMutablePointer<Float>, into moved: UnsafeMutablePointer<Float>,
    _ share: Range<Int>, _ attack: HashAttack, lane: Lane
  ) {
    let elements = network.imageElements
    let width = recipe.outputCount
    for (at, sample) in share.enumerated() {
      var random = TrainingRandom.numbers(recipe.seed, .start, [recipe.stage, number, sample])
      HashAttack.start(
        clean + at * elements, moved + at * elements, count: elements, radius: attack.radius,
        random: &random)
    }
    let gradient = lane.scratch(
      TrainableNetwork.Scratch.imageGradient, count: share.count * elements)
    for _ in 0..<attack.steps {
      network.imageGradient(lane: lane, images: moved, count: share.count, into: gradient) {
        outputs in
        for (at, sample) in share.enumerated() {
          for (head, own) in headOutputs.enumerated() {
            recipe.loss.attackSlope(
              outputs + at * width + own.lowerBound, code: codes[head][batch.labels[sample]])
          }
        }
      }
      sfmedir_projected_step(
        clean, gradient, -attack.stepSize, attack.radius, moved, share.count * elements)
    }
  }

  /// Draws the factors of stochastic depth into the lane's scratch memory: [block][image]. Returns
  /// nil if no block is dropped.
  private func branchFactors(_ share: Range<Int>, lane: Lane) -> UnsafePointer<Float>? {
    guard recipe.dropPath > 0 else { return nil }
    let blocks = network.blockCount
    let count = recipe.copies * share.count
    let factors = lane.scratch(TrainableNetwork.Scratch.factors, count: blocks * count)
    for copy in 0..<recipe.copies {
      for (at, sample) in share.enumerated() {
        var random = TrainingRandom.numbers(
          recipe.seed, .depth, [recipe.stage, number, sample, copy])
        for block in 0..<blocks {
          let chance = recipe.dropPath * Double(block) / Double(max(blocks - 1, 1))
          let isLeftOut = Double.random(in: 0..<1, using: &random) < chance
          factors[block * count + copy * share.count + at] = isLeftOut ? 0 : Float(1 / (1 - chance))
        }
      }
    }
    return UnsafePointer(factors)
  }
}
