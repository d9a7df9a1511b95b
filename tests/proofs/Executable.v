(* The commit rule as a function of one replica's DAG. It follows decide.rs, and `compute_support` in dag.rs.
   This file has only definitions. Agreement.v has the proofs. *)
Require Import Arith Bool List.
Import ListNotations.

(* A block's reference. [twin] stands for its digest. *)
Record block := Block { round_of : nat; author : nat; twin : nat }.

(* What all replicas share. A digest fixes a block's parents, and the coin fixes a slot's leader. *)
Class epoch := Epoch {
  (* A set is a quorum if it includes one of these. Every committee can be written in this way. *)
  quorums : list (list nat);
  vote_offset : nat;
  leaders_per_round : nat;
  leader : nat -> nat;
  parents : block -> list block
}.

Inductive extent := Open | Whole | Arrived.
Inductive decision := Undecided | Skip | Commit (l : block) (e : extent).

Definition same (x y : block) : {x = y} + {x <> y}.
Proof. repeat decide equality. Defined.

Definition member b blocks := if in_dec same b blocks then true else false.
Definition at_round r := filter (fun b => round_of b =? r).

Section Rule.
Context {E : epoch}.

Definition has_author blocks a := existsb (fun b => author b =? a) blocks.
Definition is_quorum blocks := existsb (forallb (has_author blocks)) quorums.
Definition is_kernel blocks := forallb (existsb (has_author blocks)) quorums.

Definition leader_round s := S (s / leaders_per_round).
Definition vote_round s := leader_round s + vote_offset.
Definition in_slot r a b := if author b =? a then round_of b =? r else false.

(* A supported block, and the blocks of the next round that have it as a parent. *)
Definition ballot := option (block * list block).

Definition merge (ours theirs : ballot) : ballot :=
  match ours, theirs with
  | Some (l, links), Some (m, more) => Some (l, if same l m then more ++ links else links)
  | Some _, None => ours
  | None, _ => theirs
  end.

Fixpoint supported depth r a v : ballot :=
  match depth with
  | 0 => None
  | S depth =>
      let ps := parents v in
      let own := option_map (fun l => (l, at_round (S r) [v])) (find (in_slot r a) ps) in
      fold_left merge (map (supported depth r a) ps) own
  end.

Definition ballot_of s := supported vote_offset (leader_round s) (leader s).
Definition abstains s v := if ballot_of s v then false else true.
Definition supports s l v := match ballot_of s v with Some (m, _) => member m [l] | None => false end.
Definition finds_timely s l v :=
  match ballot_of s v with Some (m, links) => member m [l] && is_kernel links | None => false end.

(* Adds the ancestors of the blocks in [found]. *)
Fixpoint ancestors dag found :=
  match dag with
  | [] => found
  | b :: older => ancestors older (if in_dec same b found then parents b ++ found else found)
  end.

(* The replica's blocks, the last inserted first. *)
Variable dag : list block.

Definition candidates s := filter (in_slot (leader_round s) (leader s)) dag.
Definition voters s p := filter p (at_round (vote_round s) dag).
Definition certificates s p :=
  let votes := voters s p in
  filter (fun c => is_quorum (filter (fun v => member v votes) (parents c))) (at_round (S (vote_round s)) dag).

Definition direct_extent s l :=
  if is_quorum (certificates s (finds_timely s l)) then Whole
  else if is_quorum (voters s (fun v => negb (finds_timely s l v))) then Arrived
  else Open.

Definition decide_directly s :=
  if is_quorum (voters s (abstains s)) then Skip
  else match find (fun l => is_quorum (certificates s (supports s l))) (candidates s) with
       | Some l => Commit l (direct_extent s l)
       | None => Undecided
       end.

Definition certified_in history s p := existsb (fun c => member c history) (certificates s p).

Definition under_anchor s a :=
  let history := ancestors dag (parents a) in
  match find (fun l => certified_in history s (supports s l)) (candidates s) with
  | Some l => Commit l (if certified_in history s (finds_timely s l) then Whole else Arrived)
  | None => Skip
  end.

(* [later] has the decisions of the slots from t. *)
Fixpoint find_anchor s t later :=
  match later with
  | [] => None
  | d :: rest =>
      match (if S (vote_round s) <? leader_round t then d else Skip) with
      | Skip => find_anchor s (S t) rest
      | Commit a _ => Some a
      | Undecided => None
      end
  end.

Definition is_final d := match d with Undecided | Commit _ Open => false | _ => true end.

Definition decide_slot s later :=
  let d := decide_directly s in
  if is_final d then d else match find_anchor s (S s) later with Some a => under_anchor s a | None => d end.

(* The decisions of [count] slots from s. A replica considers the slots whose coin it knows. *)
Fixpoint decide s count :=
  match count with
  | 0 => []
  | S count => let later := decide (S s) count in decide_slot s later :: later
  end.

(* The committed leaders before the first decision that is not final, as `take_first` returns them. *)
Fixpoint committed decisions :=
  match decisions with
  | Skip :: rest => committed rest
  | d :: rest => if is_final d then d :: committed rest else []
  | [] => []
  end.
End Rule.
